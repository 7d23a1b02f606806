package hosts

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/trust"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// controllerFiles are the files in the folder that init creates, except the configuration, in the order of their
// upload.
var controllerFiles = []string{
	trust.FleetKeyFile, onhost.IssuingKey, "issuing-ca.pem", "controller.key", "controller.crt", "gossip.keys", "ca.crt",
}

// recoveryFiles are the further files in a folder that hlctl recover creates. It has no backup if none was found.
var recoveryFiles = []string{onhost.Revocations, backup.RecoveredFile, backup.RestoreFile}

// controllerFolder is a folder controller-NAME beside hlctl's configuration.
type controllerFolder struct {
	dir, name string
	address   netip.Addr
	seeds     []string
	sections  backup.Sections
}

// restoredFiles returns the names of the files that the settings from a backup need.
func (f *controllerFolder) restoredFiles() (names []string) {
	for _, section := range f.sections.Enabled() {
		for name := range f.sections.Paths(section) {
			names = append(names, backup.RestoredPrefix+name)
		}
	}
	slices.Sort(names)
	return names
}

// controllerFolders returns the controller folders beside the user's certificate.
func (o *hostsAdd) controllerFolders() ([]controllerFolder, error) {
	files, err := filepath.Glob(filepath.Join(filepath.Dir(o.context.Cert), "controller-*", "controller.yaml"))
	if err != nil {
		return nil, err
	}
	var list []controllerFolder
	for _, file := range files {
		f, err := readFolder(filepath.Dir(file))
		if err != nil {
			return nil, err
		}
		list = append(list, *f)
	}
	return list, nil
}

func readFolder(dir string) (*controllerFolder, error) {
	file := filepath.Join(dir, "controller.yaml")
	data, err := textfile.ReadRaw(file)
	if err != nil {
		return nil, err
	}
	var says onhost.Settings
	if err := yaml.Unmarshal(data, &says); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	ip, err := netip.ParseAddr(says.Advertise)
	if err != nil {
		return nil, fmt.Errorf("%s: advertise %q is not an IP address", file, says.Advertise)
	}
	return &controllerFolder{dir, says.Name, ip, says.Seeds, says.Sections}, nil
}

// firstControllerFolder returns the folder of the controller that belongs on this host. It is called when no controller
// answers. Without such a folder, the host cannot be added, and the error says so.
func (h *addedHost) firstControllerFolder() (*controllerFolder, error) {
	all, err := h.controllerFolders()
	if err != nil {
		return nil, err
	}

	next := ""
	for i := range all {
		f := &all[i]
		address := netip.AddrPortFrom(f.address, client.ControllerPort).String()
		if !slices.Contains(h.context.Controllers, address) {
			continue // the folder belongs to another fleet
		}
		if slices.Contains(h.seen.Addresses, f.address) {
			return f, nil
		}
		next = fmt.Sprintf("\n  if the first controller is not set up yet, start with its host: hlctl hosts add root@%s", f.address)
	}

	if errors.Is(h.connectErr, client.ErrNotInstalled) {
		next = "" // the error names the first host
	}
	if h.seen.ControllerName != "" && !h.seen.Controller.Active {
		next = "\n  the controller on this host is not running; to start it: systemctl start hl-controller"
	}
	return nil, fmt.Errorf("%w%s", h.connectErr, next)
}

// setUpController sets up a controller on the host: the first controller if none answers, or a further one with
// --controller.
func (h *addedHost) setUpController(ctx context.Context) (string, bool, error) {
	if h.folder == nil && h.conn != nil && h.seen.Controller.Active {
		if err := removeInstalledFolder(ctx, h.context, h.on, h.seen.ControllerName); err != nil {
			return "", false, err
		}
	}

	is := h.seen.ControllerName
	switch {
	case h.folder != nil:
		return h.setUpFirstController(ctx)
	case h.hasControllerAtOldAddress():
		return h.moveController(ctx)
	case !h.wantController:
		return "", false, nil
	case is != "" && is != h.name && h.seen.Controller.Active:
		return is, false, nil // the first controller, whose name need not be the host's
	case is != "" && is != h.name:
		return "", false, errdefs.Errorf(errdefs.ErrRefused, "controller %s is not running; on the host: systemctl start hl-controller", is)
	}
	return h.setUpExtraController(ctx)
}

// setUpFirstController uploads the files that init created, starts the controller, and deletes their folder once it answers. It keeps
// the files that the host has already, because the controller renews its certificate and keys.
func (h *addedHost) setUpFirstController(ctx context.Context) (string, bool, error) {
	f := h.folder
	if is := h.seen.ControllerName; is != "" && is != f.name && !h.replacesController {
		return "", false, errdefs.Errorf(errdefs.ErrRefused, "%s on the host belongs to controller %s, but %s belongs to %s; move the incorrect configuration away", onhost.ControllerConfig, is, f.dir, f.name)
	}

	if h.replacesController {
		if err := h.replaceController(ctx); err != nil {
			return "", false, err
		}
	}
	if err := h.context.MarkInstalled(); err != nil {
		return "", false, err
	}
	if err := h.uploadControllerFiles(ctx, f); err != nil {
		return "", false, err
	}
	if err := h.configureController(ctx, f); err != nil {
		return "", false, err
	}

	if err := h.startService(ctx, onhost.ControllerService, false); err != nil {
		return "", false, err
	}
	if err := h.awaitController(ctx); err != nil {
		return "", false, err
	}

	return fmt.Sprintf("%s, listening on %s", f.name, netip.AddrPortFrom(f.address, client.ControllerPort)), true, os.RemoveAll(f.dir)
}

// removeInstalledFolder deletes the folder of the controller that runs on a host, which an interrupted command or an earlier
// release has left. Its issuing key has no passphrase, and signs admins like the root key.
func removeInstalledFolder(ctx context.Context, user client.Context, on onhost.Root, controller string) error {
	dir := filepath.Join(filepath.Dir(user.Cert), "controller-"+controller)
	key, err := textfile.ReadRaw(filepath.Join(dir, onhost.IssuingKey))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	if installed, err := on.HasControllerFile(ctx, onhost.IssuingKey, key); err != nil || !installed {
		return err
	}
	return os.RemoveAll(dir)
}

// configureController uploads the folder's configuration. A host that has one keeps its other settings.
func (h *addedHost) configureController(ctx context.Context, f *controllerFolder) error {
	switch {
	case h.seen.ControllerName == "":
		data, err := textfile.ReadRaw(filepath.Join(f.dir, "controller.yaml"))
		if err != nil {
			return err
		}
		return h.on.Put(ctx, onhost.ControllerConfig, 0o644, bytes.NewReader(data), int64(len(data)))
	case h.replacesController:
		return h.on.Configure(ctx, onhost.ControllerConfig, onhost.Settings{Name: f.name, Advertise: f.address.String(), Seeds: f.seeds, Sections: f.sections, OwnStore: true})
	}
	return nil
}

// uploadControllerFiles uploads the missing files, after it has checked that the existing files belong to the same
// controller.
func (h *addedHost) uploadControllerFiles(ctx context.Context, f *controllerFolder) error {
	there, err := h.on.ControllerFiles(ctx)
	if err != nil {
		return err
	}

	local := make(map[string][]byte)
	for _, name := range controllerFiles {
		data, err := textfile.ReadRaw(filepath.Join(f.dir, name))
		switch {
		case errors.Is(err, os.ErrNotExist) && slices.Contains(there, name):
			continue
		case errors.Is(err, os.ErrNotExist):
			return fmt.Errorf("%s is neither in %s nor on the host; restore the folder from a backup", name, f.dir)
		case err != nil:
			return err
		}
		local[name] = data
	}

	// These two files never change during a controller's life.
	for _, name := range []string{trust.FleetKeyFile, onhost.IssuingKey} {
		if slices.Contains(there, name) && local[name] != nil {
			if err := h.checkSameFile(ctx, name, local[name], f.dir); err != nil {
				return err
			}
		}
	}

	var put []string
	// A controller that has run must not get its old backup again. It has run only if it has its key, which comes later.
	for _, name := range slices.Concat(recoveryFiles, f.restoredFiles()) {
		if slices.Contains(there, onhost.IssuingKey) {
			break
		}
		if local[name], err = os.ReadFile(filepath.Join(f.dir, name)); err == nil {
			put = append(put, name)
		} else if !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	for _, name := range controllerFiles {
		if !slices.Contains(there, name) {
			put = append(put, name)
		}
	}
	return h.on.PutControllerFiles(ctx, put, local)
}

// checkSameFile refuses a file in the controller's state folder that differs from ours.
func (h *addedHost) checkSameFile(ctx context.Context, name string, ours []byte, of string) error {
	same, err := h.on.HasControllerFile(ctx, name, ours)
	if err != nil || same {
		return err
	}
	return errdefs.Errorf(errdefs.ErrRefused, "%s/%s on the host belongs to another controller and does not match %s\n  if you no longer need that controller, run on the host: apt-get purge homelab\n  (this saves its keys in /var/lib/homelab-keep)",
		onhost.ControllerState, name, of)
}

// awaitController waits until a controller answers, and keeps the connection.
func (h *addedHost) awaitController(ctx context.Context) error {
	bounded, cancel := context.WithTimeout(ctx, h.timeout)
	defer cancel()

	var err error
	wait.Until(bounded, h.poll, wait.Forever, func() bool {
		err = h.connect(bounded)
		return err != nil || h.conn != nil
	})
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil && bounded.Err() == nil:
		return err
	case h.conn != nil:
		return nil
	}

	if why := h.on.WhyPortsClosed(ctx, h.address); why != "" {
		return errdefs.Errorf(errdefs.ErrUnavailable, "hl-controller was started, but is unreachable. %s\n  then try again: hlctl hosts add %s", why, h.target)
	}
	return fmt.Errorf("hl-controller was started, but is not ready after %.0f s: %w%s", h.timeout.Seconds(), h.connectErr, h.on.Journal(ctx, onhost.ControllerService))
}
