package setup

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/trust"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// ExistingFleet creates the files of init again, for a fleet that exists.
type ExistingFleet struct {
	// Config is the path of hlctl's configuration, which need not exist.
	Config string
	Root   *pki.CA
	// Roots is the bundle that the fleet trusts, and Revocations its list of revoked certificates.
	Roots       []byte
	Revocations *pki.Revocations
}

// WriteContext makes hlctl's configuration name the controllers, and returns the name of the context. It keeps the chosen
// context and its certificate if they belong to the fleet and work. A new certificate has the name subject, and its files the name admin.
func (e ExistingFleet) WriteContext(cl *client.Client, admin, subject string, controllers []string) (string, error) {
	f := &fleetSetup{fleet: e.Root.Fleet(), config: e.Config, dir: filepath.Dir(e.Config), admin: admin}
	for _, name := range []string{cl.Context, f.fleet} {
		c, err := (&client.Client{Config: e.Config, Context: name}).LoadContext()
		if err == nil && e.isTrustedBy(c) {
			return c.Name(), errors.Join(e.repairContext(c, subject), client.SetControllers(c, controllers))
		}
	}

	if taken, err := trust.FileExists(f.path("ca.pem")); err != nil {
		return "", err
	} else if taken {
		f.dir = f.path(f.fleet)
	}
	if err := os.MkdirAll(f.dir, 0o700); err != nil {
		return "", err
	}

	if err := e.repairContext(client.Context{CA: f.path("ca.pem"), Cert: f.path(admin + ".pem"), Key: f.path(admin + ".key")}, subject); err != nil {
		return "", err
	}
	return f.fleet, f.addContext(controllers)
}

// isTrustedBy reports whether a context trusts the fleet's root.
func (e ExistingFleet) isTrustedBy(c client.Context) bool {
	bundle, _ := textfile.ReadRaw(c.CA) // a context without roots trusts nothing
	roots, _ := pki.ParseRoots(bundle, e.Root.Fleet())
	return e.Root.Key().FindRoot(roots) != nil
}

// repairContext gives a context the roots and a certificate, unless its own work.
func (e ExistingFleet) repairContext(c client.Context, admin string) error {
	if !e.isTrustedBy(c) {
		if err := durable.Write(c.CA, e.Roots); err != nil {
			return err
		}
	}
	creds, err := rpc.LoadTLS(c.CA, c.Cert, c.Key)
	if err == nil && creds.ChainsToAllRoots() && time.Now().Before(creds.NotAfter()) && e.Revocations.CheckNotRevoked(creds.PresentedChain()) == nil {
		return nil
	}
	pair, err := e.Root.Issue(pki.Identity{Role: pki.RoleAdmin, Name: admin}, trust.AdminLifetime, time.Now())
	if err != nil {
		return err
	}
	return pair.Write(c.Cert, c.Key)
}

// CreateControllerFolder creates the folder of a controller beside the user's certificate, with the given files in it. It returns
// the folder, and the controller's issuing CA. It moves an earlier folder of that name aside, without its issuing key.
func (e ExistingFleet) CreateControllerFolder(c client.Context, name string, address netip.Addr, seeds []string, files map[string][]byte) (string, *pki.CA, error) {
	f := &fleetSetup{fleet: e.Root.Fleet(), dir: filepath.Dir(c.Cert), controller: name, address: address, seeds: seeds}
	now := time.Now()
	if err := os.RemoveAll(filepath.Join(f.controllerFolder(), onhost.IssuingKey)); err != nil {
		return "", nil, err
	}
	if err := os.Rename(f.controllerFolder(), f.path("replaced-"+now.UTC().Format("20060102-150405.000-")+name)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", nil, err
	}
	files["ca.crt"] = e.Roots
	if err := f.fillFolder(e.Root, files, now); err != nil {
		return "", nil, err
	}
	issuing, err := pki.LoadCA(filepath.Join(f.controllerFolder(), "issuing-ca.pem"), filepath.Join(f.controllerFolder(), onhost.IssuingKey), nil)
	return f.controllerFolder(), issuing, err
}
