// Package recovery implements hlctl recover. From the two saved keys, it gives a machine its configuration, and a fleet
// a new controller. It asks the agents itself, because no controller may be left.
package recovery

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/hosts"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/remote"
	"github.com/homeiac/homelab/cli/setup"
	"github.com/homeiac/homelab/cli/trust"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// lostWithoutBackup is what only a backup or a host agent could have given to a new controller.
const lostWithoutBackup = "the etcd snapshots, the history of runs, the settings for notifications, and the list of revoked certificates"

var errNothingFound = errors.New("nothing was done: no host agent of the fleet responds, and there is no backup\n" +
	"  to ask other hosts: --hosts IP,IP (this machine must reach their port 8400)\n" +
	"  if all hosts are lost: add your backup storage in Proxmox, or use --from with your off-site backups\n" +
	"  if you have no such backup: --no-backup, which gives up " + lostWithoutBackup + "\n" +
	"  your Spec and Proxmox's backups of the VMs are then enough to bring the cluster back")

// options are the flags of hlctl recover.
type options struct {
	rootKey, fleetKey, passphraseFile string
	from, credentials                 string
	fleet                             string
	hosts                             []string
	address, controller, admin        string
	replace, noBackup, noSSH          bool
	yes, dryRun                       bool
}

// Command returns hlctl recover.
func Command(env *command.Env) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use: "recover root@HOST", Short: "Set up a new controller, or this machine, from your saved keys", Args: cobra.ExactArgs(1),
		Long: `recover needs only the two keys that you saved, root-ca.key and fleet.key. Put them next
to hlctl's configuration, or use --root-key and --fleet-key.

If a controller of the fleet responds, recover only writes this machine's configuration
and certificate. HOST can then be any host of the fleet.

Otherwise, recover sets up a new controller on HOST over SSH. It uses the newest backup
from HOST, its Proxmox storages, the hosts that HOST knows, or --from. Without a backup,
the next apply finds the VMs by their ownership markers. The settings for notifications,
MQTT, metrics and the dashboard come from the backup, unless HOST has its own.

recover shows its plan and asks for confirmation. All earlier controllers are then
permanently locked out. No VM is changed. HOST gets this hlctl's version of homelab.
Hosts with another version are named at the end, and must be upgraded.

If HOST was reinstalled, add your backup storage there first, or use --hosts or --from.
If you have no backup, use --no-backup. Afterwards, apply restores lost VMs.`,
		Example: `  hlctl recover root@192.0.2.12
  hlctl recover root@192.0.2.11 --hosts 192.0.2.12      # .11 was reinstalled
  hlctl recover root@192.0.2.11 --from /media/usb/homelab
  hlctl recover root@192.0.2.11 --no-backup             # only the keys are left
  hlctl recover root@192.0.2.12 --replace               # moves a running controller`,
	}
	installer := hosts.NewReplacementController(env, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		r := &recovery{env: env, options: o, target: args[0], installer: installer}
		return r.run(cmd.Context())
	}

	f := cmd.Flags()
	f.StringVar(&o.rootKey, "root-key", "", "the root key (default "+trust.RootKeyFile+" next to the configuration)")
	f.StringVar(&o.fleetKey, "fleet-key", "", "the fleet key (default "+trust.FleetKeyFile+" next to the configuration)")
	f.StringVar(&o.passphraseFile, "passphrase-file", "", "a file with the passphrase of the root key")
	f.StringVar(&o.from, "from", "", "the folder or S3 URL of your off-site backups, or a single backup file")
	f.StringVar(&o.credentials, "credentials", "", "with an S3 URL: the file with its credentials")
	f.StringSliceVar(&o.hosts, "hosts", nil, "IP addresses of further hosts to ask, separated by commas")
	f.StringVar(&o.address, "address", "", "IP address of the new controller (default the one that you typed)")
	f.StringVar(&o.controller, "controller", "", "name of the new controller (default that of its host)")
	f.StringVar(&o.admin, "name", "", "your name, for a new certificate (default a unique name for this machine)")
	f.BoolVar(&o.replace, "replace", false, "set up a new controller even if one is running")
	f.BoolVar(&o.noBackup, "no-backup", false, "continue without a backup, and ignore any that exist")
	f.StringVar(&o.fleet, "fleet", "", "with --no-backup: the fleet's name, if the root key does not contain it")
	f.BoolVar(&o.noSSH, "no-ssh", false, "only write the controller's folder, to install it by hand")
	f.BoolVarP(&o.yes, "yes", "y", false, "do not ask for confirmation")
	command.AddDryRunFlag(cmd, &o.dryRun)
	cmd.MarkFlagsMutuallyExclusive("from", "no-backup")
	return cmd
}

// recovery is the state of one hlctl recover.
type recovery struct {
	options
	env       *command.Env
	target    string
	installer *hosts.ReplacementController

	config  string     // the path of hlctl's configuration
	ip      netip.Addr // of the new controller
	scratch string     // a folder that is removed at the end

	keys      keys
	survey    survey
	backups   backups
	inherited inheritedTrust
	settings  settings

	searchedStorages bool
	liveVersion      string // of a controller that still answers
}

func (r *recovery) run(ctx context.Context) (err error) {
	if err := r.checkOptions(ctx); err != nil {
		return err
	}
	if r.keys, err = loadKeys(ctx, r.env, r.options); err != nil {
		return err
	}

	if r.scratch, err = os.MkdirTemp("", "hlctl"); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(r.scratch) }()
	defer r.survey.close()
	defer r.installer.Close()
	r.backups = backups{key: r.keys.fleetKey, dir: r.scratch, listed: map[string]bool{}}

	live, err := r.surveyFleet(ctx)
	switch {
	case err != nil:
		return err
	case len(live) > 0 && !r.replace:
		return r.configureOnly(live)
	}

	for _, h := range r.survey.reachableHosts() {
		if at := h.handover.GetListening(); len(at) > 0 && !r.replace {
			return fmt.Errorf("nothing was done: %s reaches a controller at %s, but this machine cannot use it\n"+
				"  check the network and the firewall; to replace the controller anyway, add --replace", h.name, at[0])
		}
	}
	return r.replaceController(ctx, live)
}

// checkOptions validates the command line, and fills in the defaults.
func (r *recovery) checkOptions(ctx context.Context) (err error) {
	r.config = r.env.Config
	if r.config == "" {
		if r.config, err = client.DefaultConfig(); err != nil {
			return fmt.Errorf("%w; name the client configuration with --config FILE", err)
		}
	}
	if r.config, err = filepath.Abs(r.config); err != nil {
		return err
	}
	r.rootKey = cmp.Or(r.rootKey, filepath.Join(filepath.Dir(r.config), trust.RootKeyFile))
	r.fleetKey = cmp.Or(r.fleetKey, filepath.Join(filepath.Dir(r.rootKey), trust.FleetKeyFile))

	for _, name := range []string{r.controller, r.admin} {
		if name != "" && (!spec.IsName(name) || name == "ca" || name == "root-ca") {
			return fmt.Errorf("%q is not a valid name: use lower-case letters, digits and hyphens (ca and root-ca are reserved)", name)
		}
	}
	for _, h := range r.hosts {
		if _, err := netip.ParseAddr(strings.TrimPrefix(h, "root@")); err != nil {
			return fmt.Errorf("--hosts %q is not an IP address", h)
		}
	}

	t, err := remote.ParseTarget(r.target)
	if err != nil {
		return err
	}
	if r.ip, err = netip.ParseAddr(cmp.Or(r.address, t.Address)); err != nil || r.ip.IsUnspecified() {
		return fmt.Errorf("%s is not an IP address; set the address that the other hosts use for this host with --address IP", cmp.Or(r.address, t.Address))
	}
	return ctx.Err()
}

// newAdminName returns a name for this machine's certificate. Certificates are revoked by name, so two machines must not
// share a name, even if their hostnames are equal.
func newAdminName(hostname string) string {
	label, _, _ := strings.Cut(strings.ToLower(hostname), ".")
	suffix := strings.ToLower(rand.Text()[:4])
	if !spec.IsName(label) {
		return "admin-" + suffix
	}
	return fmt.Sprintf("admin-%.30s-%s", label, suffix)
}

// surveyFleet asks all agents that can be found, and returns the addresses of the controllers that answer.
func (r *recovery) surveyFleet(ctx context.Context) (live []string, err error) {
	agents, controllers := r.firstAddresses()
	if r.from != "" {
		if err := r.backups.addFromDestination(ctx, r.from, r.credentials); err != nil {
			return nil, err
		}
		if err := r.backups.downloadNewest(ctx); err != nil {
			return nil, err
		}
		maps.Copy(agents, byAddress(r.backups.contents.Agents))
	}

	if !r.keys.useRootIn(r.backups.contents.Roots) {
		if err := r.keys.findRoot(ctx, slices.Concat(slices.Sorted(maps.Keys(agents)), controllers)); err != nil {
			return nil, err
		}
	}
	if r.keys.root == nil && !r.noBackup { // no daemon answers, so only a backup can supply the root certificate
		if err := r.searchStorages(ctx); err != nil {
			return nil, err
		}
		if err := r.backups.downloadNewest(ctx); err != nil {
			return nil, err
		}
		r.keys.useRootIn(r.backups.contents.Roots)
		maps.Copy(agents, byAddress(r.backups.contents.Agents))
	}
	if err := r.keys.ensureRoot(r.options); err != nil {
		return nil, r.backups.addSkippedTo(err)
	}

	if r.survey.creds, err = r.keys.credentialsFor(pki.RoleController, r.scratch); err != nil {
		return nil, err
	}
	r.survey.hosts = map[string]*host{}
	r.survey.askAgents(ctx, agents)
	r.gatherAgentTrust()

	admin, err := r.keys.credentialsFor(pki.RoleAdmin, r.scratch)
	if err != nil {
		return nil, err
	}
	_, _ = admin.SetRevocations(r.inherited.list.PEM()) // there may be no list
	controllers = slices.AppendSeq(controllers, maps.Keys(r.survey.controllers()))
	slices.Sort(controllers)
	live, r.liveVersion = liveControllers(ctx, admin, slices.Compact(controllers))
	return live, ctx.Err()
}

// firstAddresses returns where agents and controllers may be, from the command line and from hlctl's configuration.
func (r *recovery) firstAddresses() (agents map[string]string, controllers []string) {
	ips := []netip.Addr{r.ip}
	for _, h := range r.hosts {
		ips = append(ips, netip.MustParseAddr(strings.TrimPrefix(h, "root@")))
	}
	agents = map[string]string{}
	for _, ip := range ips {
		agents[netip.AddrPortFrom(ip, onhost.AgentPort).String()] = ""
		controllers = append(controllers, netip.AddrPortFrom(ip, client.ControllerPort).String())
	}
	c, _ := r.env.LoadContext() // a new machine has none
	for _, address := range c.Controllers {
		agents[netip.AddrPortFrom(netip.MustParseAddrPort(address).Addr(), onhost.AgentPort).String()] = ""
	}
	return agents, append(controllers, c.Controllers...)
}

// gatherAgentTrust gathers the trust of the agents that answered.
func (r *recovery) gatherAgentTrust() {
	for _, h := range r.survey.reachableHosts() {
		r.inherited.add(h.handover.GetTrust(), h.chain)
	}
}

// writeContext makes hlctl's configuration name the controllers, and returns the fleet and the name of its context.
func (r *recovery) writeContext(controllers []string) (fleet setup.ExistingFleet, name string, err error) {
	fleet = setup.ExistingFleet{Config: r.config, Roots: r.inherited.roots, Revocations: r.inherited.list}
	genuine := r.keys.useRootIn(fleet.Roots)
	fleet.Root = r.keys.root
	if !genuine {
		fleet.Roots = fleet.Root.Cert()
	}
	hostname, _ := os.Hostname() // the name is also unique without it
	subject := cmp.Or(r.admin, newAdminName(hostname))
	if name, err = fleet.WriteContext(r.env.Client, cmp.Or(r.admin, "admin"), subject, controllers); err != nil {
		return fleet, "", err
	}

	// Other commands need the root's certificate beside its key.
	cert := filepath.Join(filepath.Dir(r.config), trust.RootCertFile)
	if there, _ := trust.FileExists(cert); !there && (genuine || r.startsAfresh()) {
		err = durable.Write(cert, fleet.Root.Cert())
	}
	return fleet, name, err
}

func (r *recovery) configureOnly(live []string) error {
	if r.dryRun {
		return r.dryRunConfigure(live)
	}
	_, name, err := r.writeContext(live)
	if err != nil {
		return err
	}
	doc := r.doc(configured, name, live)
	return r.env.Print(doc, func() { r.showConfigured(doc) })
}

func byAddress(byName map[string]string) map[string]string {
	names := map[string]string{}
	for name, address := range byName {
		names[address] = name
	}
	return names
}
