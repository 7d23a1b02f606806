// Package enrol exchanges a token for a daemon's first certificate, and writes the daemon's files
// in a safe order. Agent and controller supply their differences in Daemon.
package enrol

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/config"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// Request holds the arguments of the enrol command.
type Request struct {
	// Controller is the IP:PORT of a controller's EnrolService.
	Controller string
	// Token is the enrolment token as text.
	Token string
	// Config is the path of the daemon's configuration file. Enrol uses an existing configuration.
	// If the file is missing or empty, as after installation, Enrol writes it and puts the keys and
	// certificates into the state folder.
	Config string
	// Advertise is the IP address for a new configuration. It defaults to the token's address, and
	// then to Daemon.DefaultAddress.
	Advertise string
	// State is the state folder for a new configuration. It defaults to Daemon.State.
	State string
	// Out receives progress messages.
	Out io.Writer
}

// ReadToken reads the token from in. The value of --token must be "-", because a token on the
// command line would show in the process list.
func ReadToken(flag string, in io.Reader) (string, error) {
	if flag != "-" {
		return "", errors.New("the token is read from standard input: --token -")
	}
	text, err := bufio.NewReader(io.LimitReader(in, 4096)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	return text, nil
}

// Daemon describes a kind of daemon that can enrol: agent or controller.
type Daemon struct {
	// Role is the role that the token must have. A new configuration names the certificate and key
	// files after it, like the example in the Debian package.
	Role string
	// Program is the daemon's command name. WrongRoleHint ends the error about a token for another
	// role.
	Program       string
	WrongRoleHint remediation.Text
	// State is the default state folder.
	State string
	// LoadConfig reads an existing configuration. Defaults prepares the remaining settings of a new
	// configuration.
	LoadConfig func(file string) (config.Daemon, error)
	Defaults   func(config.Daemon) error
	// Preflight checks this machine's prerequisites before any request is sent.
	Preflight func() error
	// DefaultAddress returns the address for a new configuration, when neither the request nor the
	// token has one.
	DefaultAddress func() (string, error)
	// ExtraConfig returns additional lines for a new configuration. ConfigMode is the configuration
	// file's mode.
	ExtraConfig func() string
	ConfigMode  fs.FileMode
	// Finish runs last, after all files are written.
	Finish func(config.Daemon, *trustv1.Trust) error
}

// Enrol obtains a daemon's certificate, the root certificates and the gossip keys. The private key
// never leaves the host. Enrol is safe to repeat: it reuses an existing key, and the same key gets
// the same answer until the token expires.
func (r Daemon) Enrol(ctx context.Context, q Request) error {
	token, err := pki.ParseToken(q.Token)
	if err != nil {
		return err
	}
	if token.Role != r.Role {
		return errdefs.Errorf(errdefs.ErrInvalid, "the token is for %s, %s", token.Identity, r.WrongRoleHint)
	}

	d, write, err := r.loadOrNewConfig(q, token.Name)
	if err != nil {
		return err
	}
	if err := r.Preflight(); err != nil {
		return err
	}

	key, err := loadKey(d.Key, q.Out)
	if err != nil {
		return err
	}
	resp, err := rpc.Enrol(ctx, q.Controller, token, key)
	if err != nil {
		return err
	}

	trust := resp.GetTrust()
	if err := writeTrust(d, trust); err != nil {
		return err
	}
	if write {
		if err := r.appendConfig(q, d, resp); err != nil {
			return err
		}
		fmt.Fprintf(q.Out, "configuration written: %s\n", q.Config)
	}

	// Write the certificate last, because the daemon can start as soon as it exists.
	if err := durable.Write(d.Cert, resp.GetCertificate()); err != nil {
		return err
	}
	if err := r.Finish(d, trust); err != nil {
		return err
	}
	fmt.Fprintf(q.Out, "enrolled as %s of fleet %s: %s\nto enable and start the service: systemctl enable --now %s\n",
		token.Identity, token.Fleet, d.Cert, r.Program)
	return nil
}

// loadKey returns the daemon's key. It makes a new one if the file is missing or damaged.
func loadKey(file string, out io.Writer) (crypto.Signer, error) {
	key, err := pki.LoadOrCreateKey(file)
	if !errors.Is(err, errdefs.ErrInvalid) {
		return key, err
	}
	existing, err := durable.SetAside(file, filepath.Join(filepath.Dir(file), "damaged"))
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(out, "%s is damaged, and was moved to %s\n", file, existing)
	return pki.LoadOrCreateKey(file)
}

// loadOrNewConfig returns the existing configuration, or a new configuration with write set to true.
func (r Daemon) loadOrNewConfig(q Request, name string) (d config.Daemon, write bool, err error) {
	var says map[string]any
	_, err = config.Read(q.Config, &says)
	if err == nil && says != nil {
		d, err = r.LoadConfig(q.Config)
		if err == nil && d.Name != name {
			err = errdefs.Errorf(errdefs.ErrInvalid, "the token is for %s, but %s is the configuration of %s", name, q.Config, d.Name)
		}
		return d, false, err
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return d, false, err
	}

	dir, err := filepath.Abs(cmp.Or(q.State, r.State))
	if err != nil {
		return d, false, err
	}
	in := func(file string) string { return filepath.Join(dir, file) }
	// The file names match the Debian package's example. Purging the package removes the folder.
	d = config.Daemon{
		Name: name, State: dir,
		CA: in("ca.crt"), Cert: in(r.Role + ".crt"), Key: in(r.Role + ".key"), GossipKeys: in("gossip.keys"),
	}
	if err := r.Defaults(d); err != nil {
		return d, false, err
	}
	return d, true, os.MkdirAll(filepath.Dir(q.Config), 0o755)
}

// writeTrust writes the roots and the gossip keys.
func writeTrust(d config.Daemon, trust *trustv1.Trust) error {
	if err := gossip.CheckKeys(trust.GetGossipKeys()); err != nil {
		return err
	}
	if err := durable.Write(d.CA, trust.GetRoots()); err != nil {
		return err
	}
	return gossip.WriteKeys(d.GossipKeys, trust.GetGossipKeys())
}

// appendConfig appends the configuration to the file, below any comments in it.
func (r Daemon) appendConfig(q Request, d config.Daemon, resp *trustv1.EnrolResponse) (err error) {
	d.Advertise = q.Advertise
	if d.Advertise == "" && len(resp.GetAddresses()) > 0 {
		d.Advertise = resp.GetAddresses()[0]
	}
	if d.Advertise == "" {
		if d.Advertise, err = r.DefaultAddress(); err != nil {
			return err
		}
	}

	text, err := textfile.ReadRaw(q.Config)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if len(text) > 0 {
		text = fmt.Appendf(bytes.TrimRight(text, "\n"), "\n\n# Written by %s enrol.\n", r.Program)
	}
	text = fmt.Appendf(text, "name: %s\nadvertise: %q\nseeds: [%s]\nca: %s\ncert: %s\nkey: %s\ngossipKeys: %s\nstate: %s\n%s",
		d.Name, d.Advertise, QuoteList(resp.GetSeeds()), d.CA, d.Cert, d.Key, d.GossipKeys, d.State, r.ExtraConfig())

	if err := durable.Write(q.Config, text); err != nil {
		return err
	}
	return os.Chmod(q.Config, r.ConfigMode)
}

// QuoteList quotes the items and joins them with commas, for a YAML flow list.
func QuoteList(list []string) string {
	words := make([]string, len(list))
	for i, w := range list {
		words[i] = fmt.Sprintf("%q", w)
	}
	return strings.Join(words, ", ")
}
