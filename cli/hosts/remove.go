package hosts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/cli/trust"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// removal takes one host out of the fleet.
type removal struct {
	env               *command.Env
	name              string
	at                string // the SSH target from --ssh
	ssh               command.SSHFlags
	noSSH             bool
	purge             bool
	yes, dryRun       bool
	status            *controllerv1.StatusResponse
	was               *homelabv1.HostStatus  // nil if the status no longer lists the host
	on                *onhost.Host           // nil if SSH does not answer, or with --no-ssh
	unreachableReason string                 // why on is nil
	subjects          []string               // the ROLE@NAME whose certificates are revoked
	otherController   *client.LiveController // a controller that is not on the host
	// controller is the name of the controller on the host, and address is its IP:PORT. They are empty if there is
	// none, or if they are unknown.
	controller, address string
	dropped             string                   // the configuration file from which address was removed
	last                bool                     // no other host and no other controller is left
	snapshots           string                   // a warning about the etcd snapshots on the host, or empty
	handovers           []*homelabv1.JobHandover // the backup jobs that have no other host
	doc                 removalDoc
	wait                readiness
}

// removalDoc is the result in JSON.
type removalDoc struct {
	Name string `json:"name"`
	// Package is removed, purged, absent, or kept if the host could not be reached.
	Package           string           `json:"package"`
	UnreachableReason string           `json:"silent"`
	Revoked           []string         `json:"revoked"`
	Late              []string         `json:"late"`
	Left              []remainingVMDoc `json:"left"`
	// Kept are the files that the purge moved away instead of deleting them.
	Kept []string `json:"kept"`
	// Replaced has the host on which the next apply creates each guest that has no host in the Spec.
	Replaced map[string]string `json:"replaced,omitempty"`
	// Last means that no host and no controller is left.
	Last bool `json:"last"`
	// Unpruned has the command that gives a backup job its retention, for each job that now keeps all archives.
	Unpruned []string `json:"unpruned,omitempty"`
	// Needed is set if the controller's issuing CA stays valid, and names the subjects that need it.
	Needed string `json:"needed"`
}

// remainingVMDoc is a VM of ours that is left on the host.
type remainingVMDoc struct {
	Guest string  `json:"guest"`
	VMID  int32   `json:"vmid"`
	Power *string `json:"power"`
	name  string  // for people; the mark of a template or a retained disk has no readable name
}

func hostsRemoveCommand(env *command.Env, wait readiness) *cobra.Command {
	r := &removal{env: env, wait: wait}
	cmd := &cobra.Command{
		Use: "remove HOST", Short: "Remove the agent from a host; its guests keep running", Args: cobra.ExactArgs(1),
		Long: `remove uninstalls the host agent and the controller over SSH, revokes the host's
certificates, and rotates the gossip key. The guests keep running but are no longer
managed, so first delete any that you do not need. If SSH does not respond, the host is
only locked out of the fleet.

If the host is permanently gone, the next apply brings its guests back on other hosts:
from a backup, or with new disks. If a guest sets host: in the Spec, change that key
first. Keep the old host powered off, because its VMs have the same addresses as the
new VMs.

HOST is the name in the Spec. homelab's data stays on the host. --purge deletes it, but
moves keys, snapshots and saved configurations to a folder and prints the path.

You cannot remove a host during a run. The host with the last controller must be removed
last. If remove is interrupted, run it again. To add the host again: hlctl hosts add`,
		Example: `  hlctl hosts remove pve4
  hlctl hosts remove pve4 --yes --purge
  hlctl hosts remove pve4 --ssh root@192.0.2.14:2222
  hlctl hosts remove pve4 --no-ssh       # the host was stolen, or you lost root access`,
		RunE: func(cmd *cobra.Command, args []string) error {
			r.name = args[0]
			return r.run(cmd.Context())
		},
	}

	f := cmd.Flags()
	f.StringVar(&r.at, "ssh", "", "root@NAME[:PORT] for SSH to the host")
	f.BoolVar(&r.noSSH, "no-ssh", false, "only revoke the host's certificates and rotate the gossip key")
	f.BoolVar(&r.purge, "purge", false, "also delete homelab's data, except keys, snapshots and saved configurations")
	f.BoolVar(&r.yes, "yes", false, "do not ask for confirmation")
	command.AddDryRunFlag(cmd, &r.dryRun)
	r.ssh.Add(cmd)
	cmd.MarkFlagsMutuallyExclusive("ssh", "no-ssh")
	cmd.MarkFlagsMutuallyExclusive("purge", "no-ssh")
	return cmd
}

func (r *removal) run(ctx context.Context) (err error) {
	if err := r.inspectHostAndFleet(ctx); err != nil {
		return err
	}
	if r.on != nil {
		defer func() { _ = r.on.Close() }()
	}

	if r.env.Format == "table" {
		r.showPlan()
	}
	if r.dryRun {
		return r.env.EndDryRun(r.plan())
	}
	if err := r.confirm(ctx); err != nil {
		return err
	}

	pause, err := pauseRuns(ctx, r.env, r.wait, "remove "+r.name)
	if err != nil {
		return err
	}
	// Ctrl-C must not leave a host half removed.
	uncancelled := context.WithoutCancel(ctx)
	r.handOverJobs(uncancelled)
	if r.last {
		// End the pause first. It would stay in the controller's store, and return if the fleet is installed again.
		if err = pause.end(ctx, nil); err == nil {
			err = r.removeLast(uncancelled)
		}
	} else {
		err = pause.end(ctx, r.removeHost(uncancelled))
	}
	if err != nil {
		return err
	}

	if !r.last {
		r.doc.Replaced = r.plannedGuestHosts(ctx)
	}
	return r.env.Print(r.doc, r.showResult)
}

func (r *removal) printLine(format string, args ...any) {
	if r.env.Format == "table" {
		r.env.Printf(format+"\n", args...)
	}
}

// inspectHostAndFleet inspects the host and the fleet, and refuses a removal that is not allowed. It changes nothing.
func (r *removal) inspectHostAndFleet(ctx context.Context) error {
	c, err := r.env.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()

	if r.status, err = client.Ask(rpc.WithSpec(ctx, ""), c.Status, &controllerv1.StatusRequest{Fresh: true, Looks: true}); err != nil {
		return err
	}
	if err := checkNoRun(r.status); err != nil {
		return fmt.Errorf("nothing was done: %w", err)
	}
	trust, err := client.Ask(ctx, c.Trust, &controllerv1.TrustRequest{})
	if err != nil {
		return err
	}

	var known []string
	for _, h := range r.status.GetHosts() {
		known = append(known, h.GetName())
		if h.GetName() == r.name {
			r.was = h
		}
	}
	all, valid := subjectsOf(trust)
	if r.was == nil && !all[pki.RoleAgent+"@"+r.name] && !all[pki.RoleController+"@"+r.name] {
		return errdefs.Errorf(errdefs.ErrNotFound, "there is no host %s (there are %s); see: hlctl hosts", r.name, strings.Join(known, ", "))
	}

	if err := r.openShell(ctx); err != nil {
		return err
	}
	r.doc = removalDoc{Name: r.name, Package: "kept", UnreachableReason: r.unreachableReason, Revoked: []string{}, Late: []string{}, Left: r.remainingVMs(), Kept: []string{}}
	if r.controller, err = r.controllerOn(ctx, valid); err != nil {
		return err
	}
	if r.handovers, err = r.findHandovers(ctx, c); err != nil {
		return err
	}
	if !r.last && problem.IsReachable(r.was) {
		r.snapshots = describeSnapshots(ctx, c, r.name)
	}

	for _, subject := range []string{pki.RoleAgent + "@" + r.name, pki.RoleController + "@" + r.controller} {
		isUnknownAgent := r.was != nil && !all[subject] && strings.HasPrefix(subject, pki.RoleAgent+"@") // the controller's records were lost
		if (valid[subject] || isUnknownAgent) && !r.last {
			r.subjects = append(r.subjects, subject)
		}
	}
	return nil
}

// describeSnapshots warns that the etcd snapshots on a host leave the fleet with it. It returns "" if the host has none.
func describeSnapshots(ctx context.Context, c controllerv1.ControllerServiceClient, host string) string {
	resp, err := client.Ask(ctx, c.ListSnapshots, &controllerv1.ListSnapshotsRequest{})
	if err != nil {
		return "cannot check whether " + host + " stores etcd snapshots: " + client.Cause(err)
	}

	elsewhere := func(s *homelabv1.Snapshot) bool { return s.GetHost() != host }
	stored := slices.DeleteFunc(resp.GetSnapshots(), elsewhere)
	if len(stored) == 0 {
		return ""
	}
	return fmt.Sprintf("%s stores %s, which will no longer be available from that host. %s",
		host, terminal.Plural(len(stored), "etcd snapshot", "etcd snapshots"), remediation.Snapshots.To("To check for other copies"))
}

// subjectsOf returns all subjects of certificates, and those with a certificate that is not revoked.
func subjectsOf(trust *controllerv1.TrustResponse) (all, valid map[string]bool) {
	all = make(map[string]bool)
	valid = make(map[string]bool)
	for _, s := range trust.GetCertificates() {
		subject := s.GetRole() + "@" + s.GetName()
		all[subject] = true
		if s.GetRevoked() == nil {
			valid[subject] = true
		}
	}
	return all, valid
}

// openShell logs in to the host. A host that does not answer is only locked out. A refused login or a changed host
// key is an error, which the user must resolve.
func (r *removal) openShell(ctx context.Context) error {
	if r.noSSH {
		r.unreachableReason = "SSH was not used (--no-ssh)"
		return nil
	}
	target, noTarget := sshTarget(r.name, r.at, r.was)
	if noTarget != nil {
		r.unreachableReason = noTarget.Error()
		return nil //nolint:nilerr // a host without an address is only locked out
	}

	var err error
	r.on, err = openHost(ctx, r.env, r.name, target, r.ssh)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errdefs.ErrUnavailable) && ctx.Err() == nil:
		r.unreachableReason = human.FirstLine(err.Error())
		return nil
	}
	return fmt.Errorf("%w\n  nothing was done; to lock the host out without SSH: hlctl hosts remove %s --no-ssh", err, r.name)
}

// controllerOn returns the name of the controller on the host, or "". It also finds a controller on another host,
// which then revokes the certificates.
func (r *removal) controllerOn(ctx context.Context, valid map[string]bool) (string, error) {
	every, err := r.env.LiveControllers(ctx)
	if err != nil {
		return "", err
	}

	name := ""
	switch {
	case r.on != nil && r.on.Controller != "":
		name = r.on.Controller
	case r.on == nil && valid[pki.RoleController+"@"+r.name]:
		name = r.name // the host cannot be asked
	}

	for _, c := range every {
		switch {
		case c.Name == name:
			r.address = c.Address
		case r.on == nil && r.isAt(c.IP()): // the controller answers, but sshd does not
			name = c.Name
			r.address = c.Address
		case r.otherController == nil:
			r.otherController = c
		}
	}

	if r.otherController == nil {
		return name, r.checkLast(name, valid)
	}
	return name, nil
}

// checkLast allows the removal of the last controller that answers only if no other host or controller is left.
func (r *removal) checkLast(controller string, valid map[string]bool) error {
	var others []string
	for subject := range valid {
		role, name, _ := strings.Cut(subject, "@")
		otherHost := role == pki.RoleAgent && name != r.name
		otherController := role == pki.RoleController && name != controller
		if otherHost || otherController {
			others = append(others, name)
		}
	}
	slices.Sort(others)

	switch {
	case len(others) > 0:
		return errdefs.Errorf(errdefs.ErrRefused, `nothing was done: %s has the last reachable controller (%s), and there are other hosts: %s
  install another controller first: hlctl hosts add --controller root@OTHER-HOST
  or, to remove homelab from all hosts, start with the others: hlctl hosts remove %s`, r.name, controller, human.Enumerate(others), others[0])
	case r.on == nil:
		return errdefs.Errorf(errdefs.ErrRefused, `nothing was done: %s has the last controller (%s), so it can only be removed over SSH: %s
  give its SSH address: hlctl hosts remove %[1]s --ssh root@HOST`, r.name, controller, r.unreachableReason)
	}

	r.last = true
	r.doc.Last = true
	return nil
}

// removeLast uninstalls the last host. No peer is left that would need a revocation or a new gossip key.
func (r *removal) removeLast(ctx context.Context) error {
	err := r.uninstall(ctx)
	if err == nil {
		return nil
	}
	how := "--remove"
	if r.purge {
		how = "--purge"
	}
	return fmt.Errorf("host %s: %w\n  its controller may be stopped; to finish, on the host: dpkg %s homelab", r.name, err, how)
}

// isAt reports whether ip is the address of the host's agent.
func (r *removal) isAt(ip netip.Addr) bool {
	host, _, err := net.SplitHostPort(r.was.GetAddress())
	own, parseErr := netip.ParseAddr(host)
	return err == nil && parseErr == nil && own == ip
}

// remainingVMs returns the VMs with our mark that were last seen on the host, and the Spec's guests that are
// recorded there.
func (r *removal) remainingVMs() []remainingVMDoc {
	list := []remainingVMDoc{}
	seen := make(map[int32]bool)
	for _, vm := range r.was.GetObservation().GetVms() {
		m, err := mark.Parse(vm.GetMark())
		if err != nil {
			continue
		}
		seen[vm.GetVmid()] = true
		name := m.Guest
		if strings.Contains(name, "@") {
			name = cmp.Or(vm.GetName(), name)
		}
		list = append(list, remainingVMDoc{m.Guest, vm.GetVmid(), show.PowerWord(vm.GetPower()), name})
	}

	for _, g := range problem.AllGuests(r.status) {
		hasVM := g.GetVmid() != 0 && g.GetUuid() != "" && g.GetPower() != homelabv1.Power_POWER_ABSENT
		if g.GetHost() == r.name && hasVM && !seen[g.GetVmid()] {
			list = append(list, remainingVMDoc{g.GetName(), g.GetVmid(), show.PowerWord(g.GetPower()), g.GetName()})
		}
	}

	slices.SortFunc(list, func(a, b remainingVMDoc) int { return strings.Compare(a.Guest, b.Guest) })
	return list
}

func (r *removal) confirm(ctx context.Context) error {
	switch {
	case r.yes:
		return nil
	case r.env.Format != "table":
		return fmt.Errorf("nothing was done: cannot prompt with -o %s; confirm with --yes", r.env.Format)
	case !r.env.InIsTerm:
		return errors.New("nothing was done: cannot prompt without a terminal; confirm with --yes")
	}
	return r.env.RequireYes(ctx, "Remove "+r.name+" from the fleet? [y/N] ")
}

func (r *removal) removeHost(ctx context.Context) error {
	if r.on != nil {
		if err := r.uninstall(ctx); err != nil {
			return fmt.Errorf("host %s: %w\n  the host agent and controller may be stopped, but the certificates are not revoked yet\n  to try again: hlctl hosts remove %s", r.name, err, r.name)
		}
	}

	c, err := r.env.ConnectTo(ctx, r.otherController.Address)
	if err != nil {
		return r.notRevokedError(fmt.Errorf("controller %s: %s", r.otherController.Address, client.Cause(err)))
	}
	defer c.Close()
	for _, subject := range r.subjects {
		got, err := client.Ask(ctx, c.RevokeCertificate, &controllerv1.RevokeCertificateRequest{Holder: subject, RemovesHost: true})
		if err != nil && !errors.Is(err, errdefs.ErrNotFound) { // ErrNotFound: somebody else has just revoked them
			return r.notRevokedError(fmt.Errorf("revoke the certificates of %s: %w", subject, err))
		}
		r.doc.Revoked = append(r.doc.Revoked, got.GetSerials()...)
	}

	// Rotate the key even if nothing was left to revoke. An earlier attempt may have ended between the two calls,
	// and an extra rotation is harmless.
	rotated, err := client.Ask(ctx, c.RotateGossip, &controllerv1.RotateGossipRequest{})
	if err != nil {
		return fmt.Errorf("the certificates are revoked, but %s still knows the gossip key: %w\n  to rotate the key: hlctl trust rotate-gossip", r.name, err)
	}
	r.doc.Late = append(r.doc.Late, rotated.GetLate()...)
	r.removeControllerFromConfig()

	if r.controller == "" {
		return nil
	}
	trusted, err := client.Ask(ctx, c.Trust, &controllerv1.TrustRequest{})
	r.doc.Needed = trust.IssuingCAHint(trusted, r.controller)
	return err
}

// notRevokedError adds to err that the certificates are not all revoked, and how to continue.
func (r *removal) notRevokedError(err error) error {
	did := "nothing was done on the host"
	if r.on != nil {
		did = "the host agent and controller are stopped"
	}
	return fmt.Errorf("%w\n  %s, and not all certificates are revoked yet\n  to try again: hlctl hosts remove %s", err, did, r.name)
}

// uninstall stops the daemons and removes the package.
func (r *removal) uninstall(ctx context.Context) error {
	r.doc.Package = "absent"
	if r.on.Installed == "" && !r.purge {
		return nil
	}
	kept, err := r.on.Remove(ctx, r.purge)
	if err != nil {
		return err
	}
	r.doc.Package = "removed"
	r.doc.Kept = append(r.doc.Kept, kept...)
	if r.purge {
		r.doc.Package = "purged"
	}
	return nil
}

// showLastHostResult prints what remains after the last host is removed.
func (r *removal) showLastHostResult() {
	r.printLine("homelab is removed from all hosts. What is left:")
	if len(r.doc.Left) > 0 {
		r.printLine("  on %s: the VMs listed above, with their disks; to see them: qm list", r.name)
	}
	if r.doc.Package != "purged" {
		r.printLine("  on %s: its data and keys; to remove them: dpkg --purge homelab", r.name)
	}
	if c, err := r.env.LoadContext(); err == nil {
		r.printLine("  on this machine: %s, and the keys next to it", c.Where)
	}
}

// removeControllerFromConfig removes the controller from hlctl's configuration, so that no command waits for that controller.
// On failure, the final report asks the user to remove the address by hand.
func (r *removal) removeControllerFromConfig() {
	c, err := r.env.LoadContext()
	if err != nil || r.address == "" {
		return
	}
	if dropped, err := client.RemoveController(c, r.address); dropped && err == nil {
		r.dropped = c.Where
	}
}
