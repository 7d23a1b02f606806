package recovery

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/trust"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// credentialsLifetime is the lifetime of the certificates with which hlctl asks the fleet.
const credentialsLifetime = 6 * time.Hour

// keys are the two keys that people save, and the root certificate, which they may not have saved.
type keys struct {
	rootKey      pki.RootKey
	fleetKey     mark.Key
	fleetKeyText []byte
	root         *pki.CA // nil until a certificate for rootKey is found
}

func loadKeys(ctx context.Context, env *command.Env, o options) (k keys, err error) {
	for _, key := range []struct{ file, flag string }{{o.rootKey, "--root-key"}, {o.fleetKey, "--fleet-key"}} {
		if there, _ := trust.FileExists(key.file); !there {
			return k, fmt.Errorf("%s does not exist\n  copy your saved key there, or name it with %s FILE", key.file, key.flag)
		}
	}

	if k.fleetKeyText, err = textfile.ReadRaw(o.fleetKey); err != nil {
		return k, err
	}
	if k.fleetKey, err = mark.ParseKey(k.fleetKeyText); err != nil {
		return k, fmt.Errorf("%s: %w", o.fleetKey, err)
	}

	if k.rootKey, err = trust.LoadRootKey(ctx, env, o.rootKey, o.passphraseFile); err != nil {
		return k, err
	}
	for _, file := range []string{o.rootKey, filepath.Join(filepath.Dir(o.rootKey), trust.RootCertFile)} {
		cert, err := textfile.ReadRaw(file)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return k, err
		}
		k.useRootIn(cert)
	}
	return k, nil
}

// useRootIn takes the root's certificate from a bundle, and reports whether the bundle has it.
func (k *keys) useRootIn(bundle []byte) bool {
	root := k.rootKey.FindRoot(pki.CertificatesIn(bundle))
	if root != nil {
		k.root = root
	}
	return root != nil
}

// findRoot derives a root certificate from what a daemon at one of the addresses presents, unless there is one. It refuses a
// key that signed the certificate of no daemon that answers.
func (k *keys) findRoot(ctx context.Context, addresses []string) error {
	shown := make([][]*x509.Certificate, len(addresses))
	var asking sync.WaitGroup
	for i, address := range addresses {
		asking.Go(func() { shown[i], _ = rpc.FetchServerCertificates(ctx, address) }) // most addresses are only worth a try
	}
	asking.Wait()

	all := slices.Concat(shown...)
	substitute := k.rootKey.SubstituteRoot(all, trust.RootLifetime, time.Now())
	if substitute == nil && len(all) > 0 {
		return fmt.Errorf("the root key did not sign the certificate of %s\n  after hlctl trust rotate-ca, only the new key works; specify it with --root-key FILE", all[0].Subject.CommonName)
	}
	k.root = cmp.Or(k.root, substitute)
	return nil
}

// ensureRoot creates a root certificate if none is left, and the user has decided to continue without a backup.
func (k *keys) ensureRoot(o options) (err error) {
	switch {
	case k.root != nil && o.fleet != "" && o.fleet != k.root.Fleet():
		return fmt.Errorf("nothing was done: the root key belongs to fleet %s, not to %s; omit --fleet", k.root.Fleet(), o.fleet)
	case k.root != nil:
		return nil
	case !o.noBackup:
		return errNothingFound
	case o.fleet == "":
		return errors.New("nothing was done: this root key does not contain the name of its fleet\n" +
			"  add --fleet NAME, with the name that you gave to hlctl init; the notes of each VM and of its backups contain that name after \"hl1:\"")
	}
	k.root, err = k.rootKey.NewRoot(o.fleet, trust.RootLifetime, time.Now())
	return err
}

// credentialsFor returns credentials for a role. Their files are in dir.
func (k *keys) credentialsFor(role, dir string) (*rpc.Credentials, error) {
	pair, err := k.root.Issue(pki.Identity{Role: role, Name: "recover"}, credentialsLifetime, time.Now())
	if err != nil {
		return nil, err
	}

	ca := filepath.Join(dir, "ca.pem")
	cert := filepath.Join(dir, role+".pem")
	key := filepath.Join(dir, role+".key")
	if err := errors.Join(pair.Write(cert, key), durable.Write(ca, k.root.Cert())); err != nil {
		return nil, err
	}

	creds, err := rpc.LoadTLS(ca, cert, key)
	if err == nil {
		creds.Log = slog.New(slog.DiscardHandler)
	}
	return creds, err
}
