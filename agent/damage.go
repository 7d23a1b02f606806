package agent

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"golang.org/x/crypto/ssh"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/homeiac/homelab/agent/cluster"
	"github.com/homeiac/homelab/agent/step"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// Files in the state folder.
const (
	fenceFile       = "fence.json"
	controllersFile = "controllers.json"
	revocationsFile = "revocations.pem"
	damagedDir      = "damaged" // receives the files that cannot be read
)

// dispensableFiles lists the state files without which the agent is still safe, and what follows from their loss.
var dispensableFiles = []struct {
	pattern string
	check   func(name string, data []byte) error
	then    string
}{
	{fenceFile, func(_ string, data []byte) error { return protojson.Unmarshal(data, &homelabv1.Fence{}) }, "the next run writes it again"},
	{controllersFile, checkJSON[[]knownController], "the agent finds the controllers by gossip"},
	{"ssh_key", checkSSHKey, "the agent makes a new key; " + remediation.Apply.To("to give it to the guests").String()},
	{"hostkeys/*", checkSSHKey, "the guest keeps its key, and the controller has recorded it"},
	{"intents/*.json", func(name string, data []byte) error {
		_, err := step.ParseIntent(name, data)
		return err
	}, "an interrupted creation or destruction of that VM is not undone; " + remediation.Plan.See().String()},
	{"driver/calls/*.run", checkJSON[struct{}], "Proxmox's lock still protects a VM on which that program works"},
}

func checkJSON[T any](_ string, data []byte) error { return json.Unmarshal(data, new(T)) }

func checkSSHKey(_ string, data []byte) error {
	_, err := ssh.ParsePrivateKey(data)
	return err
}

// setAsideDamagedFiles sets aside the damaged files that the agent can do without, and logs each one.
func setAsideDamagedFiles(state string, log *slog.Logger) error {
	for _, kind := range dispensableFiles {
		names, _ := fs.Glob(os.DirFS(state), kind.pattern) // the patterns are valid
		for _, name := range names {
			file := filepath.Join(state, name)
			data, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			damage := kind.check(filepath.Base(name), data)
			if damage == nil {
				continue
			}

			kept, err := durable.SetAside(file, filepath.Join(state, damagedDir))
			if err != nil {
				return err
			}
			log.Warn("damaged file set aside", "file", file, "error", damage, "kept", kept, "then", kind.then)
		}
	}

	return (&cluster.Snapshots{Dir: filepath.Join(state, "snapshots")}).RepairDescriptions(log)
}

// openState checks the agent's files, heals what it can, and loads the trust. Only an enrolment can replace a file
// that says who is trusted, because the agent cannot know a controller without it.
func openState(ctx context.Context, cfg Config, log *slog.Logger) (*trust, error) {
	for _, file := range []string{cfg.CA, cfg.Cert, cfg.Key, filepath.Join(cfg.State, revocationsFile)} {
		if data, err := textfile.ReadRaw(file); err == nil { // the loaders below report a missing file
			if err := checkPEM(data); err != nil {
				return nil, cfg.damagedTrustError(file, err)
			}
		}
	}

	creds, err := rpc.LoadTLS(cfg.CA, cfg.Cert, cfg.Key)
	if err != nil {
		return nil, err
	}
	creds.Log = log
	if id := creds.Identity(); id.Role != pki.RoleAgent || id.Name != cfg.Name {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "the certificate %s belongs to %s, but this is agent@%s; correct cert or name in the configuration", cfg.Cert, id, cfg.Name)
	}

	if err := os.MkdirAll(filepath.Join(cfg.State, "driver"), 0o700); err != nil {
		return nil, err
	}
	if err := setAsideDamagedFiles(cfg.State, log); err != nil {
		return nil, err
	}

	t, err := openTrust(cfg, creds, log)
	if err != nil {
		return nil, cfg.damagedTrustError(filepath.Join(cfg.State, revocationsFile), err)
	}
	t.refreshAtStartup(ctx) // a controller's answer replaces damaged gossip keys
	if _, err := gossip.ReadKeys(cfg.GossipKeys); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
		return nil, cfg.damagedTrustError(cfg.GossipKeys, errors.New("the file has no valid key, and no controller sent one"))
	}
	return t, nil
}

func (c Config) damagedTrustError(file string, damage error) error {
	return errdefs.Errorf(errdefs.ErrInvalid, "%s is damaged: %v\n  %v",
		file, damage, remediation.AddHost.To("to replace the file, run on your workstation", "root@"+c.Advertise, "--replace"))
}

// checkPEM returns an error if a file has no PEM block, an incomplete one, or a certificate that cannot be read.
func checkPEM(data []byte) error {
	blocks := 0
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		blocks++
		if block.Type == "CERTIFICATE" {
			if _, err := x509.ParseCertificate(block.Bytes); err != nil {
				return err
			}
		}
	}

	switch {
	case blocks < bytes.Count(data, []byte("-----BEGIN")):
		return errors.New("a PEM block is incomplete")
	case blocks == 0:
		return errors.New("the file contains no PEM data")
	}
	return nil
}
