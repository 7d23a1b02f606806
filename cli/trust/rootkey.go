package trust

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// Files that hlctl init creates beside hlctl's configuration. Flags can name other paths.
const (
	RootCertFile = "root-ca.pem"
	RootKeyFile  = client.RootKeyFile
	FleetKeyFile = "fleet.key"
)

// Lifetimes of certificates that hlctl signs.
const (
	RootLifetime    = 20 * 365 * 24 * time.Hour
	IssuingLifetime = 10 * 365 * 24 * time.Hour
	AdminLifetime   = 365 * 24 * time.Hour
)

// rootHint ends an error about the root's files.
const rootHint = "with --root-cert and --root-key, or " + client.IssueHint

// addFlags adds the flags that name the root's files.
func (f *rootFiles) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.cert, "root-cert", "", "the root certificate (default "+RootCertFile+" next to the configuration)")
	cmd.Flags().StringVar(&f.key, "root-key", "", "the root key (default "+RootKeyFile+" next to the configuration)")
}

// load reads the root from the files that the flags name, or from beside the configuration.
func (f rootFiles) load(ctx context.Context, env *command.Env, c client.Context) (*pki.CA, error) {
	return LoadRoot(ctx, env, cmp.Or(f.cert, c.SiblingPath(RootCertFile)), cmp.Or(f.key, c.SiblingPath(RootKeyFile)), "")
}

// LoadRoot reads the root's certificate and key. The passphrase of the key is the first line
// of passphraseFile. Without such a file LoadRoot asks for it when the key has one.
func LoadRoot(ctx context.Context, env *command.Env, cert, key, passphraseFile string) (*pki.CA, error) {
	ca, _, err := loadWithPassphrase(ctx, env, key, passphraseFile, func(passphrase []byte) (*pki.CA, error) { return pki.LoadCA(cert, key, passphrase) })
	return ca, err
}

// LoadRootKey is like LoadRoot, but reads only the key.
func LoadRootKey(ctx context.Context, env *command.Env, key, passphraseFile string) (pki.RootKey, error) {
	k, _, err := loadWithPassphrase(ctx, env, key, passphraseFile, func(passphrase []byte) (pki.RootKey, error) { return pki.LoadRootKey(key, passphrase) })
	return k, err
}

// unsealRoot reads the root, and asks for the passphrase of its key. It also returns the passphrase.
func unsealRoot(ctx context.Context, env *command.Env, cert, key string) (*pki.CA, []byte, error) {
	return loadWithPassphrase(ctx, env, key, "", func(passphrase []byte) (*pki.CA, error) { return pki.LoadCA(cert, key, passphrase) })
}

// loadWithPassphrase calls load with the passphrase of a key, and returns that too. It is nil for a key without one.
func loadWithPassphrase[T any](ctx context.Context, env *command.Env, key, passphraseFile string, load func(passphrase []byte) (T, error)) (loaded T, passphrase []byte, err error) {
	if passphraseFile != "" {
		if passphrase, err = readPassphrase(passphraseFile); err != nil {
			return loaded, nil, err
		}
	}
	if loaded, err = load(passphrase); passphraseFile != "" || !errors.Is(err, errdefs.ErrDenied) {
		return loaded, passphrase, err
	}

	ask := env.SecretPrompt()
	if ask == nil {
		ask = func(ctx context.Context, question string) (string, error) {
			fmt.Fprint(env.ErrOut, question)
			defer fmt.Fprintln(env.ErrOut)
			return env.ReadLine(ctx)
		}
	}
	typed, err := ask(ctx, "Passphrase for "+key+": ")
	if err != nil {
		return loaded, nil, err
	}
	loaded, err = load([]byte(typed))
	return loaded, []byte(typed), err
}

// NewPassphrase returns the passphrase for a new root key: the first line of a file, or what the user types twice.
// It returns nil for no passphrase, which is the result without a terminal.
func NewPassphrase(ctx context.Context, env *command.Env, fleet, file string) ([]byte, error) {
	if file != "" {
		passphrase, err := readPassphrase(file)
		text, unknown := textfile.Decode(passphrase)
		if err == nil && (unknown != nil || !bytes.Equal(text, passphrase)) {
			// Nobody could type such a passphrase later.
			return nil, fmt.Errorf("%s is not saved as plain text: save it with the encoding UTF-8 without BOM, then run this again", file)
		}
		return passphrase, err
	}

	ask := env.SecretPrompt()
	if ask == nil {
		return nil, nil
	}

	first, err := ask(ctx, "Choose a passphrase for the root key of fleet "+fleet+" (empty for none): ")
	if err != nil || first == "" {
		return nil, err
	}
	again, err := ask(ctx, "Again: ")
	if err != nil {
		return nil, err
	}
	if first != again {
		return nil, errors.New("the passphrases differ; no root key was created")
	}
	return []byte(first), nil
}

func readPassphrase(file string) ([]byte, error) {
	data, err := textfile.ReadRaw(file)
	if err != nil {
		return nil, err
	}
	line, _, _ := strings.Cut(string(data), "\n")
	line = strings.TrimRight(line, "\r")
	if line == "" {
		return nil, fmt.Errorf("%s: its first line must be the passphrase, but is empty", file)
	}
	return []byte(line), nil
}

// FileExists reports whether a file exists. It returns an error if it cannot tell.
func FileExists(path string) (bool, error) {
	_, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
