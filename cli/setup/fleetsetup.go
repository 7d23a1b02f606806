package setup

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/trust"
	"github.com/homeiac/homelab/internal/config"
	"github.com/homeiac/homelab/internal/link/enrol"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// controllerCertLifetime is the lifetime of the first controller's certificate. The controller renews it.
const controllerCertLifetime = 90 * 24 * time.Hour

// fleetSetup holds the flags of one hlctl init, and the files that it created or found.
type fleetSetup struct {
	fleet, dir, config, spec, admin string
	controller                      string
	address                         netip.Addr
	seeds                           []string

	done          bool // an earlier init has completed
	current       string
	rootEncrypted bool
	rootExists    bool
	made          []fileDoc
	kept          []fileDoc
	missing       []fileDoc
}

// fileDocs returns the files of an init, in the order of their creation.
func (f *fleetSetup) fileDocs() []fileDoc {
	return []fileDoc{
		{"the fleet key", f.path(trust.FleetKeyFile)},
		{"the root certificate", f.path(trust.RootCertFile)},
		{"and its key", f.path(trust.RootKeyFile)},
		{"your certificate", f.path(f.admin + ".pem")},
		{"and its key", f.path(f.admin + ".key")},
		{"the roots you trust", f.path("ca.pem")},
		{"the controller's folder", f.controllerFolder()},
		{"hlctl's context " + f.fleet, f.config},
	}
}

// inspectFiles makes the paths absolute, and finds the existing files. It refuses to change a context with the fleet's
// name whose files are in another folder.
func (f *fleetSetup) inspectFiles() (err error) {
	if f.config, err = filepath.Abs(f.config); err != nil {
		return err
	}
	if f.dir == "" {
		f.dir = filepath.Dir(f.config)
	}
	if f.dir, err = filepath.Abs(f.dir); err != nil {
		return err
	}

	id := pki.Identity{Fleet: f.fleet, Role: pki.RoleAdmin, Name: f.admin}
	if err := id.Check(); err != nil {
		return err
	}
	for _, taken := range []string{"ca", "root-ca"} {
		if f.admin == taken {
			return fmt.Errorf("--name %s: %s.pem is reserved for a CA; choose another name", taken, taken)
		}
	}

	c, err := f.readConfig()
	if err != nil {
		return err
	}
	f.current = c.Current
	if f.current == "" {
		f.current = f.fleet
	}

	ctx, there := c.Contexts[f.fleet]
	if !there {
		return nil
	}
	if dir := filepath.Dir(client.ResolvePath(f.config, ctx.Cert)); dir != f.dir {
		return fmt.Errorf("%s already has a context %s, whose files are in another folder (%s)\n  to list those files, add --dir with that folder\n  for a new fleet, use another name or another --config FILE",
			f.config, f.fleet, dir)
	}

	at := netip.AddrPortFrom(f.address, client.ControllerPort).String()
	inCert, err := f.certHasAddress()
	sameController := inCert || slices.Contains(ctx.Controllers, at)
	if err != nil || !sameController {
		return errors.Join(err, fmt.Errorf("fleet %s already exists, and its first controller is not at %s but at %s\n  to add another controller: hlctl hosts add --controller\n  to correct the address before the controller is installed, remove %s and the context %s in %s, then run init again",
			f.fleet, at, strings.Join(ctx.Controllers, ", "), f.path("controller-*"), f.fleet, f.config))
	}

	f.done = true
	f.admin = strings.TrimSuffix(filepath.Base(ctx.Cert), ".pem")
	for _, p := range f.fileDocs() {
		is, err := trust.FileExists(p.Path)
		if err != nil {
			return err
		}
		if is {
			f.kept = append(f.kept, p)
		} else {
			f.missing = append(f.missing, p)
		}
	}
	return f.inspectRootKey()
}

// certHasAddress reports whether the certificate in the controller's folder is for the requested address.
func (f *fleetSetup) certHasAddress() (bool, error) {
	data, err := textfile.ReadRaw(filepath.Join(f.controllerFolder(), "controller.crt"))
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	cert, _ := onhost.ParseCertificate(string(data))
	return cert != nil && slices.ContainsFunc(cert.IPAddresses, net.IP(f.address.AsSlice()).Equal), err
}

func (f *fleetSetup) readConfig() (client.Config, error) {
	var c client.Config
	there, err := trust.FileExists(f.config)
	if err != nil || !there {
		return c, err
	}
	file, err := config.Read(f.config, &c)
	if err == nil {
		err = file.Err()
	}
	return c, err
}

// inspectRootKey finds out whether the root key exists and has a passphrase.
func (f *fleetSetup) inspectRootKey() error {
	data, err := textfile.ReadRaw(f.path(trust.RootKeyFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	block, _ := pem.Decode(data)
	f.rootExists = block != nil
	f.rootEncrypted = block != nil && strings.Contains(block.Type, "ENCRYPTED")
	return nil
}

// createKeys creates all keys and certificates. It adds the context last: once the context exists, init creates no
// key again.
func (f *fleetSetup) createKeys(passphrase func() ([]byte, error), load func(cert, key string) (*pki.CA, error)) error {
	if err := os.MkdirAll(f.dir, 0o700); err != nil {
		return err
	}
	rootThere, err := trust.FileExists(f.path(trust.RootCertFile))
	if err != nil {
		return err
	}
	if there, err := trust.FileExists(f.path(trust.FleetKeyFile)); err != nil {
		return err
	} else if rootThere && !there {
		// The fleet key is created before the root, so it was lost. With a new key, no guest would be recognised as
		// ours.
		return fmt.Errorf("%s exists, but %s does not: restore it from a backup or from a controller (%s/%s), or use another folder with --dir",
			f.path(trust.RootCertFile), f.path(trust.FleetKeyFile), onhost.ControllerState, trust.FleetKeyFile)
	}

	if err := f.writeIfMissing("the fleet key", f.path(trust.FleetKeyFile), randomKey()); err != nil {
		return err
	}
	root, err := f.loadOrCreateRoot(rootThere, passphrase, load)
	if err != nil {
		return err
	}
	if err := f.inspectRootKey(); err != nil {
		return err
	}

	now := time.Now()
	cert := f.path(f.admin + ".pem")
	key := f.path(f.admin + ".key")
	err = f.ensureKeyPair("your certificate", cert, key, func() (*pki.Pair, error) {
		return root.Issue(pki.Identity{Role: pki.RoleAdmin, Name: f.admin}, trust.AdminLifetime, now)
	})
	if err != nil {
		return err
	}
	if err := f.writeIfMissing("the roots you trust", f.path("ca.pem"), root.Cert()); err != nil {
		return err
	}

	fleetKey, err := textfile.ReadRaw(f.path(trust.FleetKeyFile))
	if err != nil {
		return err
	}
	if err := f.fillFolder(root, map[string][]byte{"ca.crt": root.Cert(), "gossip.keys": randomKey(), trust.FleetKeyFile: fleetKey}, now); err != nil {
		return err
	}

	if !rootThere { // an older root may belong to hosts that run
		if err := (client.Context{CA: f.path("ca.pem")}).MarkNotInstalled(); err != nil {
			return err
		}
	}
	return f.addContext([]string{netip.AddrPortFrom(f.address, client.ControllerPort).String()})
}

func (f *fleetSetup) loadOrCreateRoot(there bool, passphrase func() ([]byte, error), load func(cert, key string) (*pki.CA, error)) (*pki.CA, error) {
	cert := f.path(trust.RootCertFile)
	key := f.path(trust.RootKeyFile)
	if there {
		root, err := load(cert, key)
		if err != nil {
			return nil, err
		}
		if root.Fleet() != f.fleet || !root.IsRoot() {
			return nil, fmt.Errorf("%s is not the root of fleet %s but of %s; use another folder with --dir", cert, f.fleet, root.Fleet())
		}
		f.kept = append(f.kept, fileDoc{"the root certificate", cert}, fileDoc{"and its key", key})
		return root, nil
	}
	if keyThere, err := trust.FileExists(key); err != nil || keyThere {
		// An init was interrupted, or the root's certificate was lost.
		return nil, errors.Join(err, fmt.Errorf("%s exists without %s: restore the certificate, or move the key away if you never used it", key, cert))
	}

	secret, err := passphrase()
	if err != nil {
		return nil, err
	}
	root, err := pki.NewCA(f.fleet, trust.RootLifetime, time.Now())
	if err != nil {
		return nil, err
	}

	if len(secret) > 0 {
		err = root.WriteEncrypted(cert, key, secret)
	} else {
		err = root.Write(cert, key)
	}
	f.made = append(f.made, fileDoc{"the root certificate", cert}, fileDoc{"and its key", key})
	return root, err
}

// fillFolder creates the files for the controller's host, under the names that the package's configuration uses.
func (f *fleetSetup) fillFolder(root *pki.CA, files map[string][]byte, now time.Time) error {
	dir := f.controllerFolder()
	in := func(name string) string { return filepath.Join(dir, name) }
	there, err := trust.FileExists(dir)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}

	part := &fleetSetup{} // the output lists the folder, and not each file
	var issuing *pki.CA
	err = part.ensureKeyPair("", in("issuing-ca.pem"), in("issuing-ca.key"), func() (*pki.Pair, error) {
		var err error
		if issuing, err = root.NewIssuingCA(f.controller, trust.IssuingLifetime, now); err != nil {
			return nil, err
		}
		return nil, issuing.Write(in("issuing-ca.pem"), in("issuing-ca.key"))
	})
	if err == nil && issuing == nil {
		issuing, err = pki.LoadCA(in("issuing-ca.pem"), in("issuing-ca.key"), nil)
	}
	if err != nil {
		return err
	}

	err = part.ensureKeyPair("", in("controller.crt"), in("controller.key"), func() (*pki.Pair, error) {
		key, err := pki.LoadOrCreateKey(in("controller.key"))
		if err != nil {
			return nil, err
		}
		id := pki.Identity{Role: pki.RoleController, Name: f.controller}
		cert, err := issuing.Sign(key.Public(), id, []netip.Addr{f.address}, controllerCertLifetime, now)
		if err != nil {
			return nil, err
		}
		return nil, durable.Write(in("controller.crt"), cert)
	})
	if err != nil {
		return err
	}

	if is, err := f.certHasAddress(); err != nil || !is {
		// An interrupted init was given another address.
		return errors.Join(err, fmt.Errorf("%s is not for the address %s: delete the folder, and init recreates it", in("controller.crt"), f.address))
	}

	files["controller.yaml"] = f.controllerConfig()
	for name, data := range files {
		if err := part.writeIfMissing("", in(name), data); err != nil {
			return err
		}
	}

	list := &f.made
	if there && len(part.made) == 0 {
		list = &f.kept
	}
	*list = append(*list, fileDoc{"the controller's folder", dir})
	return nil
}

func (f *fleetSetup) controllerConfig() []byte {
	var b strings.Builder
	fmt.Fprintf(&b, `# The first controller of fleet %s. This file is /etc/homelab/controller.yaml on its
# host; the others of this folder are in %s.
name: %s
advertise: %q
# Not the agent's, which is on the same host.
gossipPort: 7947
`, f.fleet, onhost.ControllerState, f.controller, f.address)

	for _, key := range [][2]string{
		{"ca", "ca.crt"}, {"cert", "controller.crt"}, {"key", "controller.key"}, {"gossipKeys", "gossip.keys"},
		{"fleetKey", trust.FleetKeyFile}, {"issuingCA", "issuing-ca.pem"}, {"issuingKey", "issuing-ca.key"},
	} {
		fmt.Fprintf(&b, "%s: %s/%s\n", key[0], onhost.ControllerState, key[1])
	}
	fmt.Fprintf(&b, "state: %s\n", onhost.ControllerState)
	if len(f.seeds) > 0 {
		fmt.Fprintf(&b, "seeds: [%s]\n", enrol.QuoteList(f.seeds))
	}
	return []byte(b.String())
}

// addContext adds the context to hlctl's configuration, and preserves the rest of the file.
func (f *fleetSetup) addContext(controllers []string) error {
	beside := func(name string) string {
		if f.dir == filepath.Dir(f.config) {
			return name
		}
		return f.path(name)
	}
	var entry yaml.Node
	err := entry.Encode(client.Context{
		Controllers: controllers,
		CA:          beside("ca.pem"), Cert: beside(f.admin + ".pem"), Key: beside(f.admin + ".key"),
	})
	if err != nil {
		return err
	}

	var doc yaml.Node
	data, err := textfile.Read(f.config)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := yaml.Unmarshal(data, &doc); err != nil {
		return fmt.Errorf("%s: %w", f.config, err)
	}
	if len(doc.Content) == 0 || doc.Content[0].Kind != yaml.MappingNode {
		doc = yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{{Kind: yaml.MappingNode}}}
	}

	top := doc.Content[0]
	if current := client.EnsureKey(top, "current"); current.Value == "" {
		*current = yaml.Node{Kind: yaml.ScalarNode, Value: f.fleet}
	}
	contexts := client.EnsureKey(top, "contexts")
	if contexts.Kind != yaml.MappingNode {
		*contexts = yaml.Node{Kind: yaml.MappingNode}
	}
	*client.EnsureKey(contexts, f.fleet) = entry

	if data, err = yaml.Marshal(&doc); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(f.config), 0o700); err != nil {
		return err
	}
	f.made = append(f.made, fileDoc{"hlctl's context " + f.fleet, f.config})
	return durable.Rewrite(f.config, data)
}

// ensureKeyPair creates a certificate with its key, unless the certificate exists. make may write both files itself, and
// then returns nil.
func (f *fleetSetup) ensureKeyPair(what, cert, key string, make func() (*pki.Pair, error)) error {
	is, err := trust.FileExists(cert)
	if err != nil {
		return err
	}

	list := &f.kept
	if !is {
		list = &f.made
		p, err := make()
		if err != nil {
			return err
		}
		if p != nil {
			if err := p.Write(cert, key); err != nil {
				return err
			}
		}
	}
	*list = append(*list, fileDoc{what, cert}, fileDoc{"and its key", key})
	return nil
}

// writeIfMissing creates a file with mode 0600, unless it exists.
func (f *fleetSetup) writeIfMissing(what, path string, data []byte) error {
	is, err := trust.FileExists(path)
	if err != nil {
		return err
	}
	if is {
		f.kept = append(f.kept, fileDoc{what, path})
		return nil
	}
	if err := durable.Write(path, data); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	f.made = append(f.made, fileDoc{what, path})
	return nil
}

func randomKey() []byte {
	key := make([]byte, mark.KeySize)
	_, _ = rand.Read(key) // does not fail since Go 1.24
	return []byte(base64.StdEncoding.EncodeToString(key) + "\n")
}
