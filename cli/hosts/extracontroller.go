package hosts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/trust"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// etcdFlags name the etcd that a further controller shares with the others, and the root that signs its issuing CA.
type etcdFlags struct {
	endpoints            []string
	ca, cert, key        string
	rootCert, rootKey    string
	rootPassphraseInFile string
}

func (f *etcdFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringSliceVar(&f.endpoints, "etcd-endpoints", nil, "with --controller: https://IP:PORT of the etcd that all controllers share")
	flags.StringVar(&f.ca, "etcd-ca", "", "with --controller: the CA of that etcd, PEM file")
	flags.StringVar(&f.cert, "etcd-cert", "", "with --controller: a client certificate of that etcd, PEM file")
	flags.StringVar(&f.key, "etcd-key", "", "with --controller: the key of that certificate")
	flags.StringVar(&f.rootCert, "root-cert", "", "with --controller: the root certificate (default "+trust.RootCertFile+" next to the configuration)")
	flags.StringVar(&f.rootKey, "root-key", "", "with --controller: the root key (default "+trust.RootKeyFile+" next to the configuration)")
	flags.StringVar(&f.rootPassphraseInFile, "passphrase-file", "", "with --controller: a file with the passphrase of the root key")
}

// check refuses an incomplete set of flags. The first controller needs none of them.
func (f *etcdFlags) check(controller bool) error {
	given := 0
	for _, text := range []string{strings.Join(f.endpoints, ","), f.ca, f.cert, f.key} {
		if text != "" {
			given++
		}
	}
	switch {
	case given > 0 && !controller:
		return errors.New("the flags --etcd-... need --controller")
	case given > 0 && given < 4:
		return errors.New("another controller needs --etcd-endpoints, --etcd-ca, --etcd-cert and --etcd-key")
	}

	for _, e := range f.endpoints {
		rest, ok := strings.CutPrefix(e, "https://")
		if _, err := netip.ParseAddrPort(rest); !ok || err != nil {
			return fmt.Errorf("--etcd-endpoints %q is not https://IP:PORT", e)
		}
	}
	return nil
}

// setUpExtraController sets up another controller, or finishes an interrupted setup. hlctl signs its issuing CA with
// the root key, and uploads the admin's copy of the fleet key. A controller can get neither from another
// controller.
func (h *addedHost) setUpExtraController(ctx context.Context) (string, bool, error) {
	there, err := h.on.ControllerFiles(ctx)
	if err != nil {
		return "", false, err
	}

	began := !h.seen.Controller.Active
	if began {
		revoked, err := h.isControllerRevoked(ctx, there)
		if err != nil {
			return "", false, err
		}
		if revoked || h.replace {
			there = slices.DeleteFunc(there, func(name string) bool { return name == "controller.crt" || strings.HasPrefix(name, "issuing-ca.") })
		}
		if h.seen.ControllerName == "" || !slices.Contains(there, "controller.crt") {
			if err := h.enrolExtraController(ctx, there); err != nil {
				return "", false, err
			}
		}
		if err := h.startService(ctx, onhost.ControllerService, false); err != nil {
			return "", false, err
		}
	}

	ip, err := netip.ParseAddr(h.address)
	if err != nil {
		return "", false, err
	}
	at := netip.AddrPortFrom(ip, h.port).String()
	if err := h.awaitControllerAt(ctx, at); err != nil {
		return "", false, err
	}

	added, err := client.AddController(h.context, at)
	if err != nil {
		return "", false, fmt.Errorf("%s is running, but could not be added to the controllers in %s: %w", at, h.context.Where, err)
	}
	return fmt.Sprintf("%s, listening on %s, listed in %s", h.name, at, h.context.Where), began || added, nil
}

// isControllerRevoked reports whether the host has the revoked certificate of a removed controller. The new
// controller then needs a new certificate and a new issuing CA.
func (h *addedHost) isControllerRevoked(ctx context.Context, there []string) (bool, error) {
	if !slices.Contains(there, "controller.crt") {
		return false, nil
	}
	text, err := h.on.ReadFile(ctx, onhost.ControllerState+"/controller.crt")
	if err != nil {
		return false, err
	}
	cert, _ := onhost.ParseCertificate(text)
	if cert == nil {
		return false, nil // the controller reports an invalid certificate itself
	}
	return h.isRevoked(ctx, pki.Serial(cert))
}

func (h *addedHost) enrolExtraController(ctx context.Context, there []string) error {
	if len(h.etcd.endpoints) == 0 {
		return errdefs.Errorf(errdefs.ErrInvalid, "another controller needs an etcd that all controllers share; name it with --etcd-endpoints, --etcd-ca, --etcd-cert and --etcd-key (docs/reference/install.md)")
	}

	cut := slices.Contains(there, "controller.key") && !slices.Contains(there, "controller.crt")
	resp, err := h.createToken(ctx, &controllerv1.CreateTokenRequest{Name: h.name, Role: pki.RoleController, Addresses: []string{h.address}, Ttl: durationpb.New(tokenLifetime), Replace: h.replace},
		func() (bool, error) { return cut, nil })
	if err != nil {
		return err
	}

	files, err := h.extraControllerFiles(ctx)
	if err != nil {
		return err
	}
	if err := h.uploadExtraControllerFiles(ctx, there, files); err != nil {
		return err
	}

	if err := h.on.Enrol(ctx, pki.RoleController, resp.GetEnrol(), resp.GetToken(), "--advertise", h.address, "--etcd-endpoints", strings.Join(h.etcd.endpoints, ",")); err != nil {
		return fmt.Errorf("enrol the controller: %w\n  check that the host can reach the first controller at %s, then try again: hlctl hosts add %s --controller", err, resp.GetEnrol(), h.target)
	}
	return nil
}

// extraControllerFiles returns the files that a further controller needs before it enrols. It creates a new issuing CA each
// time, and keeps no copy of that CA's key.
func (h *addedHost) extraControllerFiles(ctx context.Context) (map[string][]byte, error) {
	rootCert := cmp.Or(h.etcd.rootCert, h.context.SiblingPath(trust.RootCertFile))
	rootKey := cmp.Or(h.etcd.rootKey, h.context.SiblingPath(trust.RootKeyFile))
	h.clearProgress()
	root, err := trust.LoadRoot(ctx, h.env, rootCert, rootKey, h.etcd.rootPassphraseInFile)
	if err != nil {
		return nil, fmt.Errorf("the root key is required to sign the controller's issuing CA: %w", err)
	}
	if root.Fleet() != h.fleet || !root.IsRoot() {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s is not the root certificate of fleet %s; name the right files with --root-cert and --root-key", rootCert, h.fleet)
	}

	issuing, err := root.NewIssuingCA(h.name, trust.IssuingLifetime, time.Now())
	if err != nil {
		return nil, err
	}
	tmp, err := os.MkdirTemp("", "hlctl")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(tmp) }()
	if err := issuing.Write(filepath.Join(tmp, "ca.pem"), filepath.Join(tmp, "ca.key")); err != nil {
		return nil, err
	}

	files := make(map[string][]byte)
	for name, file := range map[string]string{
		"issuing-ca.pem": filepath.Join(tmp, "ca.pem"), "issuing-ca.key": filepath.Join(tmp, "ca.key"),
		trust.FleetKeyFile: filepath.Join(filepath.Dir(h.context.Cert), trust.FleetKeyFile),
		"etcd-ca.crt":      h.etcd.ca, "etcd.crt": h.etcd.cert, "etcd.key": h.etcd.key,
	} {
		if files[name], err = textfile.ReadRaw(file); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// uploadExtraControllerFiles uploads the missing files. If the host has only one file of the issuing CA, it replaces both: a
// controller that never ran has signed nothing with them.
func (h *addedHost) uploadExtraControllerFiles(ctx context.Context, there []string, files map[string][]byte) error {
	whole := slices.Contains(there, "issuing-ca.pem") && slices.Contains(there, "issuing-ca.key")
	var put []string
	for _, name := range []string{trust.FleetKeyFile, "issuing-ca.key", "issuing-ca.pem", "etcd-ca.crt", "etcd.crt", "etcd.key"} {
		replaced := strings.HasPrefix(name, "issuing") && !whole
		if replaced || !slices.Contains(there, name) {
			put = append(put, name)
		}
	}
	if slices.Contains(there, trust.FleetKeyFile) {
		if err := h.checkSameFile(ctx, trust.FleetKeyFile, files[trust.FleetKeyFile], "the fleet's key in "+filepath.Dir(h.context.Cert)); err != nil {
			return err
		}
	}
	return h.on.PutControllerFiles(ctx, put, files)
}

// awaitControllerAt waits until the controller at IP:PORT answers.
func (h *addedHost) awaitControllerAt(ctx context.Context, at string) error {
	_, creds, err := h.env.Credentials()
	if err != nil {
		return err
	}

	bounded, cancel := context.WithTimeout(ctx, h.timeout)
	defer cancel()
	var c *client.Controller
	wait.Until(bounded, h.poll, wait.Forever, func() bool {
		c, err = client.Probe(bounded, creds, at)
		return err == nil
	})
	if err == nil {
		c.Close()
		return nil
	}

	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("hl-controller was started, but does not respond at %s after %.0f s: %s%s", at, h.timeout.Seconds(), client.Cause(err), h.on.Journal(ctx, onhost.ControllerService))
}
