package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/loopback"
)

// Up creates a lab in o.Dir. For an existing lab, it starts the missing processes and adds hosts if o asks for more.
// It returns when every host's agent answers and is known to the controllers.
func Up(ctx context.Context, o Options) (*Lab, error) {
	l, err := prepareLab(o)
	if err != nil {
		return nil, err
	}
	if err := l.writeLabFiles(time.Now()); err != nil {
		return nil, fmt.Errorf("lay out the lab in %s: %w", l.Dir, err)
	}
	if err := l.start(); err != nil {
		return nil, err
	}

	settle := o.ReadyTimeout
	if settle == 0 {
		settle = 30 * time.Second
	}
	bounded, cancel := context.WithTimeout(ctx, settle)
	defer cancel()
	if err := l.awaitReady(bounded); err != nil || !o.HandBuilt {
		return l, err
	}
	return l, l.buildByHand(ctx)
}

// prepareLab opens or creates a lab, merges the options into its configuration, and saves it.
func prepareLab(o Options) (*Lab, error) {
	l, err := Open(o.Dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if l, err = newLab(o); err != nil {
			return nil, err
		}
	case err != nil:
		return nil, err
	}
	if o.Bin != "" {
		if l.bin, err = filepath.Abs(o.Bin); err != nil {
			return nil, err
		}
	}

	switch {
	case o.Hosts < 0 || o.Hosts > maxHosts:
		return nil, fmt.Errorf("--hosts %d: a lab has 1 to %d", o.Hosts, maxHosts)
	case o.Controllers < 0 || o.Controllers > maxControllers:
		return nil, fmt.Errorf("--controllers %d: a lab has 1 to %d", o.Controllers, maxControllers)
	case o.Hosts != 0 && o.Hosts < l.Hosts:
		return nil, fmt.Errorf("the lab in %s has %d hosts; it can grow, not shrink", o.Dir, l.Hosts)
	case o.Controllers != 0 && l.Controllers != 0 && o.Controllers != l.Controllers:
		return nil, fmt.Errorf("the lab in %s has %d controllers, which cannot be changed", o.Dir, l.Controllers)
	}

	isNew := l.Hosts == 0
	if o.HandBuilt && (!isNew || o.LivedIn || o.Layout != "" || cmp.Or(o.Hosts, handBuiltHosts) < handBuiltHosts) {
		return nil, fmt.Errorf("--hand-built needs a new folder and at least %d hosts, and goes with neither --layout nor --lived-in", handBuiltHosts)
	}
	if o.HandBuilt {
		o.Hosts = cmp.Or(o.Hosts, handBuiltHosts)
		o.Layout = LayoutZFS
		o.LearnerTick = cmp.Or(o.LearnerTick, 500*time.Millisecond)
	}

	if isNew {
		l.Layout = o.Layout
		l.LivedIn = o.LivedIn
		l.HandBuilt = o.HandBuilt
	}
	otherLayout := o.Layout != "" && o.Layout != l.Layout
	newlyLivedIn := o.LivedIn && !l.LivedIn
	if otherLayout || newlyLivedIn {
		return nil, fmt.Errorf("the hosts in %s are installed already; --layout and --lived-in need a new folder", o.Dir)
	}

	setOrDefault(&l.Hosts, o.Hosts, 5)
	setOrDefault(&l.Controllers, o.Controllers, 1)
	setOrDefault(&l.LearnerTickMs, int(o.LearnerTick.Milliseconds()), 15000)
	setOrDefault(&l.BootMs, int(o.Boot.Milliseconds()), 300)
	setOrDefault(&l.CloudInitMs, int(o.CloudInit.Milliseconds()), 500)
	setOrDefault(&l.NodeGraceMs, int(o.NodeGrace.Milliseconds()), 0)
	setOrDefault(&l.AgentOutputBytes, o.AgentOutput, 0)
	l.imageBytes = o.ImageBytes

	switch o.QMCost {
	case "real", "none":
		l.QMCost = o.QMCost
	case "":
		if l.QMCost == "" {
			l.QMCost = "none"
		}
	default:
		return nil, fmt.Errorf("--qm-cost %q: real or none", o.QMCost)
	}
	return l, l.save()
}

// setOrDefault gives a setting its new value, or its default when it has none yet.
func setOrDefault(have *int, want, byDefault int) {
	if want != 0 {
		*have = want
	} else if *have == 0 {
		*have = byDefault
	}
}

// newLab makes a lab that is not there yet.
func newLab(o Options) (*Lab, error) {
	dir, err := filepath.Abs(o.Dir)
	if err != nil {
		return nil, err
	}

	if len(dir) > maxDirLength {
		return nil, fmt.Errorf("the path %s is too long for a lab: the sockets of its guests must stay below 108 characters; use a folder of at most %d characters", dir, maxDirLength)
	}
	if strings.ContainsAny(dir, " \"'\n:{}[],#&*") {
		return nil, fmt.Errorf("the path %s holds characters that a lab's files cannot; choose another folder", dir)
	}
	if entries, err := os.ReadDir(dir); err == nil && len(entries) > 0 {
		return nil, fmt.Errorf("%s is not empty and no lab; choose another folder", dir)
	}
	switch o.PVE {
	case "", "cluster", "standalone":
	default:
		return nil, fmt.Errorf("--pve %q: cluster or standalone", o.PVE)
	}
	if o.Layout != "" && !slices.Contains(layouts, o.Layout) {
		return nil, fmt.Errorf("--layout %q: dir, zfs, lvm or btrfs", o.Layout)
	}

	bin, err := executableDir()
	if err != nil {
		return nil, err
	}
	network := loopback.Network{Prefix: o.Net}
	if o.Net == "" {
		if network, err = claimNetwork(dir); err != nil {
			return nil, err
		}
	}
	return &Lab{Dir: dir, bin: bin, claim: network.Claim, Config: Config{
		Fleet: fleetName, Net: network.Prefix, Subnet: network.Prefix + ".0/24",
		Cluster: o.PVE != "standalone", SSHPort: cmp.Or(o.SSHPort, guestSSHPort), K3sVersion: k3sVersion,
	}}, nil
}

// start starts the processes that are not running.
func (l *Lab) start() error {
	if err := l.reserveNetwork(); err != nil {
		return err
	}
	if l.Controllers > 1 {
		if _, ok := l.etcdProcess(); !ok {
			if err := l.startDaemon("etcd", "hl-lab", "etcd", "--dir", l.Dir); err != nil {
				return err
			}
		}
	}

	for _, name := range l.controllerNames() {
		if err := l.startController(name); err != nil {
			return err
		}
	}
	for _, name := range l.HostNames() {
		if l.isOff(name) {
			continue
		}
		if err := l.startHost(name); err != nil {
			return err
		}
	}
	return errors.Join(l.refreshMembers(), l.startImpostors())
}

func (l *Lab) startController(name string) error {
	if _, ok := l.controllerProcess(name); ok {
		return nil
	}
	return l.startDaemon(name, "hl-controller", "--config", l.controllerConfig(name))
}

// startHost starts the machine (pvestatd and the like) and its agent.
func (l *Lab) startHost(name string) error {
	if _, ok := l.hostProcess(name); !ok {
		if err := l.startDaemon("host-"+name, "hl-lab", "host", "--dir", l.Dir, name); err != nil {
			return err
		}
	}
	return l.startAgent(name)
}

func (l *Lab) startAgent(name string) error {
	if _, ok := l.agentProcess(name); ok {
		return nil
	}
	proxy, err := l.proxyAddress(name)
	if err != nil {
		return err
	}
	return l.startDaemonWith(inherited{env: l.internet().Env(proxy)}, "agent-"+name, "hl-agent", "--config", l.agentConfig(name))
}

// awaitReady asks the controllers until each of them sees every host that is
// switched on, and says what is missing when that takes too long.
func (l *Lab) awaitReady(ctx context.Context) error {
	for i, name := range l.controllerNames() {
		for {
			err := l.checkReady(ctx, l.controllerEndpoints()[i])
			if err == nil {
				break
			}

			select {
			case <-ctx.Done():
				return fmt.Errorf("%s is not ready: %w; look at %s", name, err, l.path("log"))
			case <-time.After(50 * time.Millisecond):
			}
		}
	}
	return nil
}

func (l *Lab) checkReady(ctx context.Context, endpoint string) error {
	cert, key := l.certFiles("admin")
	creds, err := rpc.LoadTLS(l.path("pki", "trusted.pem"), cert, key)
	if err != nil {
		return err
	}
	conn, err := rpc.Dial(rpc.Target{Address: endpoint, Role: pki.RoleController, Credentials: creds})
	if err != nil {
		return err
	}
	defer conn.Close()

	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	resp, err := controllerv1.NewControllerServiceClient(conn).Status(ctx, &controllerv1.StatusRequest{Fresh: true})
	if err != nil {
		return err
	}

	online := map[string]string{}
	for _, h := range resp.GetHosts() {
		online[h.GetName()] = h.GetReason()
		// A host whose PVE cluster has no quorum is degraded, but counts as started. A host whose driver is still starting does not.
		driver := h.GetObservation().GetDriver().GetTruth() == homelabv1.Truth_TRUTH_YES
		started := h.GetState() == homelabv1.HostState_HOST_STATE_DEGRADED && driver
		if h.GetState() == homelabv1.HostState_HOST_STATE_ONLINE || started {
			online[h.GetName()] = "online"
		}
	}

	for _, name := range l.HostNames() {
		if !l.isOff(name) && online[name] != "online" {
			return fmt.Errorf("host %s is not online yet (%s)", name, online[name])
		}
	}
	return nil
}

// Down stops every process of the lab: it kills the suspended ones, and then terminates all others together.
func (l *Lab) Down() error {
	// A stopped process does not hear SIGTERM before it is continued.
	all, err := l.listProcesses(l.Dir)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(p process) bool { return !isSuspended(p.pid) })
	if err := killProcesses(pids(withoutCallers(all))...); err != nil {
		return err
	}

	for range 20 {
		list, err := l.listProcesses(l.Dir)
		if err != nil {
			return err
		}
		list = withoutCallers(list)
		if len(list) == 0 {
			return l.clearRun()
		}
		if err := terminateProcesses(3*time.Second, pids(list)...); err != nil {
			return err
		}
	}
	return fmt.Errorf("processes of the lab in %s start faster than they can be ended", l.Dir)
}

// daemons are the commands of hl-lab that up and faults start.
var daemons = []string{"network", "host", "reboot", "etcd", "impostor"}

// withoutCallers skips the lab's own commands in the foreground (up, tour),
// which may be the ones that call Down.
func withoutCallers(list []process) []process {
	var out []process
	for _, p := range list {
		if len(p.argv) > 1 && filepath.Base(p.argv[0]) == "hl-lab" && !slices.Contains(daemons, p.argv[1]) {
			continue
		}
		out = append(out, p)
	}
	return out
}

// clearRun empties the hosts' /run, which is empty after a power cut.
func (l *Lab) clearRun() error {
	var errs []error
	for _, name := range l.HostNames() {
		errs = append(errs, l.clearHostRun(name))
	}
	return errors.Join(errs...)
}

func (l *Lab) clearHostRun(name string) error {
	for _, dir := range []string{"run/qemu-server", "run/lock/qemu-server", "run/lock/pve-manager"} {
		full := filepath.Join(l.hostRoot(name), dir)
		entries, err := os.ReadDir(full)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if err := os.RemoveAll(filepath.Join(full, e.Name())); err != nil {
				return err
			}
		}
	}
	root := l.hostRoot(name)
	return errors.Join(os.RemoveAll(l.bootedFile(name)), os.RemoveAll(filepath.Join(root, shutdownFile)),
		os.RemoveAll(filepath.Join(root, "run/hl-update")), os.RemoveAll(filepath.Join(root, "run/lock-table")))
}
