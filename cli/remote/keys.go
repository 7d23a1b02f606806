package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"github.com/homeiac/homelab/internal/text/textfile"
)

const (
	// agentTimeout bounds a request to the SSH agent, which may ask the user.
	agentTimeout = 30 * time.Second
	// attempts is how often the user may type a passphrase or password.
	attempts = 3
)

// loginKeys holds the keys to log in with, and their descriptions for the error if the host accepts none.
type loginKeys struct {
	signers []ssh.Signer
	tried   []string
	agent   net.Conn
}

func (all *loginKeys) close() {
	if all.agent != nil {
		_ = all.agent.Close()
	}
}

func (all *loginKeys) noteTried(format string, args ...any) {
	all.tried = append(all.tried, fmt.Sprintf(format, args...))
}

// gatherKeys collects the keys: first those of the named files, through the SSH agent if it has them, then the
// agent's other keys. The order matters, because sshd disconnects after six attempts.
func gatherKeys(ctx context.Context, p endpoint, ask func(string) (string, error)) (*loginKeys, error) {
	all := &loginKeys{}
	agentKeys := all.agentSigners(ctx, p.agent)
	taken := make(map[string]bool)
	for _, file := range p.identities {
		signer, public, err := readPrivateKey(file, ask)
		switch {
		case errors.Is(err, fs.ErrNotExist) && !p.chosen:
			continue
		case err != nil && p.chosen:
			all.close()
			return nil, fmt.Errorf("the key %s: %w", file, err)
		case err != nil:
			all.noteTried("%s: %v", file, err)
		}

		if public != nil {
			blob := string(public.Marshal())
			if taken[blob] {
				continue
			}
			if inAgent := agentKeys[blob]; inAgent != nil {
				signer = inAgent
			}
			taken[blob] = true
		}
		if signer != nil {
			all.signers = append(all.signers, signer)
			all.noteTried("%s", file)
		}
	}

	if !p.only {
		more := 0
		for blob, signer := range agentKeys {
			if !taken[blob] {
				all.signers = append(all.signers, signer)
				more++
			}
		}
		if more > 0 {
			all.noteTried("%d from the SSH agent", more)
		}
	}
	return all, nil
}

// agentSigners returns the SSH agent's keys, by public key.
func (all *loginKeys) agentSigners(ctx context.Context, socket string) map[string]ssh.Signer {
	if socket == "" {
		return nil
	}

	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		all.noteTried("no SSH agent responds at %s", socket)
		return nil
	}
	all.agent = conn

	_ = conn.SetDeadline(time.Now().Add(agentTimeout))
	signers, err := agent.NewClient(conn).Signers()
	if err != nil {
		all.noteTried("the SSH agent: %v", err)
		return nil
	}

	agentKeys := make(map[string]ssh.Signer, len(signers))
	for _, s := range signers {
		agentKeys[string(s.PublicKey().Marshal())] = s
	}
	return agentKeys
}

// readPrivateKey reads a private key. An encrypted key is decrypted when it is used, which needs ask. Its public key may
// be in a .pub file beside it.
func readPrivateKey(file string, ask func(string) (string, error)) (ssh.Signer, ssh.PublicKey, error) {
	data, err := textfile.ReadRaw(file)
	if errors.Is(err, fs.ErrNotExist) {
		// Only the agent may have the private key, as with a hardware token.
		if public := readPublicKeyBeside(file); public != nil {
			return nil, public, nil
		}
	}
	if err != nil {
		return nil, nil, err
	}

	signer, err := ssh.ParsePrivateKey(data)
	var sealed *ssh.PassphraseMissingError
	switch {
	case err == nil:
		return signer, signer.PublicKey(), nil
	case !errors.As(err, &sealed):
		if public, _, _, _, perr := ssh.ParseAuthorizedKey(data); perr == nil {
			return nil, public, nil
		}
		if bytes.HasPrefix(data, []byte("PuTTY-User-Key-File")) {
			return nil, nil, errors.New("the key is in PuTTY's format (.ppk); convert it in PuTTYgen with Conversions, Export OpenSSH key")
		}
		return nil, nil, err
	}

	public := sealed.PublicKey
	if public == nil {
		public = readPublicKeyBeside(file)
	}
	if public == nil || ask == nil {
		return nil, public, errors.New("cannot prompt for the passphrase without a terminal; use ssh-add")
	}
	return &encryptedKey{file: file, data: data, public: public, ask: ask}, public, nil
}

func readPublicKeyBeside(file string) ssh.PublicKey {
	data, err := textfile.ReadRaw(file + ".pub")
	if err != nil {
		return nil
	}
	key, _, _, _, err := ssh.ParseAuthorizedKey(data)
	if err != nil {
		return nil
	}
	return key
}

// encryptedKey is an encrypted key. It asks for its passphrase only after the host has agreed to the public key.
type encryptedKey struct {
	file   string
	data   []byte
	public ssh.PublicKey
	ask    func(string) (string, error)

	mu   sync.Mutex
	open ssh.AlgorithmSigner
}

func (k *encryptedKey) PublicKey() ssh.PublicKey { return k.public }

func (k *encryptedKey) Sign(rand io.Reader, data []byte) (*ssh.Signature, error) {
	return k.SignWithAlgorithm(rand, data, "")
}

func (k *encryptedKey) SignWithAlgorithm(rand io.Reader, data []byte, algorithm string) (*ssh.Signature, error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	for n := 0; k.open == nil; n++ {
		text, err := k.ask("Passphrase for " + k.file + ": ")
		if err != nil {
			return nil, err
		}
		signer, err := ssh.ParsePrivateKeyWithPassphrase(k.data, []byte(text))
		if err != nil && n+1 < attempts {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("the key %s: %w", k.file, err)
		}

		open, ok := signer.(ssh.AlgorithmSigner)
		if !ok {
			return nil, fmt.Errorf("the key %s is of a type that cannot be used", k.file)
		}
		k.open = open
	}
	return k.open.SignWithAlgorithm(rand, data, algorithm)
}

// authMethods returns the authentication methods, in order. A password comes after the keys, and only if ask is set.
func (all *loginKeys) authMethods(whom string, ask func(string) (string, error)) []ssh.AuthMethod {
	var list []ssh.AuthMethod
	if len(all.signers) > 0 {
		list = append(list, ssh.PublicKeys(all.signers...))
	}
	if ask == nil {
		return list
	}

	why := ""
	if len(all.signers) > 0 {
		why = "No key was accepted (" + keysInPVE + ").\n"
	}
	password := func() (string, error) {
		question := why + "Password for " + whom + ": "
		why = "" // show the reason only once
		return ask(question)
	}
	questions := func(_, _ string, questions []string, echos []bool) ([]string, error) {
		answers := make([]string, len(questions))
		for i, q := range questions {
			var err error
			if answers[i], err = ask(whom + ": " + strings.TrimSpace(q) + " "); err != nil {
				return nil, err
			}
		}
		return answers, nil
	}

	return append(list, ssh.RetryableAuthMethod(ssh.PasswordCallback(password), attempts),
		ssh.RetryableAuthMethod(ssh.KeyboardInteractive(questions), attempts))
}
