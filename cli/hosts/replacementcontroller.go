package hosts

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/errdefs"
)

// ReplacementController installs the controller that takes the place of a lost one, with the steps of hosts add.
type ReplacementController struct{ host *addedHost }

// NewReplacementController returns a ReplacementController, and adds its flags for SSH and for the package to a command.
func NewReplacementController(env *command.Env, cmd *cobra.Command) *ReplacementController {
	o := &hostsAdd{env: env, timeout: onlineTimeout, poll: onlinePoll, port: client.ControllerPort}
	cmd.Flags().StringVar(&o.from, "package", "", "folder with the package (default that of hlctl, then "+onhost.SharedPackages+")")
	cmd.Flags().StringVar(&o.checksum, "checksum", "", "SHA-256 of the package, if it is not the one that belongs to this hlctl")
	o.ssh.Add(cmd)
	_ = cmd.MarkFlagDirname("package")
	return &ReplacementController{&addedHost{hostsAdd: o, replacesController: true}}
}

// Login returns a root shell on the host, and opens it at the first call. The caller must call Close.
func (s *ReplacementController) Login(ctx context.Context, target string) (onhost.Root, error) {
	h := s.host
	if h.on.Host != nil {
		return h.on, nil
	}
	h.target = target
	err := h.login(ctx)
	return h.on, err
}

// Open logs in to the host, and checks that the controller can run there at an address. It changes nothing. The caller
// must call Close.
func (s *ReplacementController) Open(ctx context.Context, target, fleet string, address netip.Addr) (err error) {
	h := s.host
	h.fleet = fleet
	if h.wanted, err = onhost.SelectPackage(h.from, h.checksum); err != nil {
		return err
	}

	if _, err := s.Login(ctx, target); err != nil {
		return err
	}
	if h.seen, err = onhost.Inspect(ctx, h.on); err != nil {
		return err
	}

	if !slices.Contains(h.seen.Addresses, address) {
		return errdefs.Errorf(errdefs.ErrRefused, "%s is not an address of %s; set the address that the other hosts use with --address IP", address, h.seen.Hostname)
	}
	if !slices.Contains(h.seen.Addresses, parseIP(h.seen.Config.Advertise)) {
		h.hostsAdd.address = address.String()
	}
	if err := errors.Join(h.chooseName(), h.chooseAddress()); err != nil || !h.needsPackage() {
		return err
	}

	_, err = h.readPackage(ctx)
	return err
}

// Host returns the name of the host, and whether it has an agent of the fleet.
func (s *ReplacementController) Host() (name string, enrolled bool) {
	return s.host.name, s.host.seen.Cert != nil
}

// ReplacedPackage returns the version of the package on the host, and the version that Install replaces it with. Both are
// empty if no package is replaced.
func (s *ReplacementController) ReplacedPackage() (from, to string) {
	h := s.host
	if h.seen.Installed == "" || h.seen.Installed == h.wanted.Version {
		return "", ""
	}
	return h.seen.Installed, h.wanted.Version
}

// UsableSections returns the settings of an earlier controller on the host that the new one can keep.
func (s *ReplacementController) UsableSections(ctx context.Context) ([]backup.Section, error) {
	if s.host.seen.ControllerName == "" {
		return nil, nil
	}
	return s.host.on.UsableSections(ctx)
}

// Install uploads the controller's folder, starts the controller, and adds the host if it has no agent. The client
// configuration must name the new controller. With replaceAgent, the host's old certificate is revoked.
func (s *ReplacementController) Install(ctx context.Context, dir string, replaceAgent bool) (err error) {
	h := s.host
	if h.context, err = h.env.LoadContext(); err != nil {
		return err
	}
	if h.folder, err = readFolder(dir); err != nil {
		return err
	}
	h.replace = replaceAgent
	h.began = h.env.Now()
	defer h.clearProgress()
	return h.runSteps(ctx, h.changeSteps())
}

// Close closes the connections.
func (s *ReplacementController) Close() {
	if s.host.conn != nil {
		s.host.conn.Close()
	}
	if s.host.on.Host != nil {
		_ = s.host.on.Close()
	}
}

// replaceController stops the controller on the host, if there is one, and moves its keys and its store aside.
func (h *addedHost) replaceController(ctx context.Context) error {
	there, err := h.on.ControllerFiles(ctx)
	if err != nil {
		return err
	}
	old := slices.DeleteFunc(there, func(name string) bool {
		return name != "store" && !slices.Contains(controllerFiles, name) && !slices.Contains(recoveryFiles, name)
	})
	if len(old) == 0 {
		return nil
	}

	aside, err := h.on.SetControllerAside(ctx, old, h.env.Now())
	if err == nil {
		h.warn("the old controller's keys and store were moved to %s", aside)
	}
	return err
}
