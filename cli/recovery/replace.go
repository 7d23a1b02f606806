package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/trust"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// replacementController is the new controller.
type replacementController struct {
	name, address string // the address is IP:PORT
	// host is the name of its host. It is empty if the host has no agent, and SSH is not used.
	host string
	// enrols is true if the host gets an agent, and reinstalled if the fleet knows the host's name already.
	enrols, reinstalled bool
}

// replaceController checks everything, shows the plan, and then sets up the new controller. live are the addresses of the
// controllers that still answer.
func (r *recovery) replaceController(ctx context.Context, live []string) error {
	if err := r.findBackup(ctx); err != nil {
		return err
	}
	for _, address := range live {
		shown, _ := rpc.FetchServerCertificates(ctx, address) // it may have stopped meanwhile
		r.inherited.add(nil, shown)
	}

	next, err := r.chooseNewController(ctx)
	if err != nil {
		return err
	}
	if r.settings, err = r.chooseSettings(ctx); err != nil {
		return err
	}

	if r.env.Format == "table" {
		r.showPlan(next, live)
	}
	if r.dryRun {
		return r.env.EndDryRun(r.replacementPlan(next))
	}
	if err := r.confirm(ctx); err != nil {
		return err
	}

	name, dir, list, err := r.writeFiles(next)
	if err != nil {
		return err
	}
	if err := r.lockOutOldControllers(ctx, list); err != nil {
		return fmt.Errorf("%w\n  to continue, run the same command again", err)
	}

	doc := r.doc(prepared, name, []string{next.address})
	doc.Folder = dir
	doc.ToUpgrade = slices.DeleteFunc(r.survey.hostsToUpgrade(), func(name string) bool { return name == next.host })
	if !r.noSSH {
		if err := r.installer.Install(ctx, dir, next.reinstalled); err != nil {
			return &exit.Error{Code: exit.Partial, Err: fmt.Errorf("%w\n  the old controller is locked out; to continue, run the same command again", err)}
		}
		doc.Result = replaced
		doc.Folder = ""
	}
	return r.env.Print(doc, func() { r.showResult(doc, next, live) })
}

// findBackup chooses the newest backup of the hosts, the storages and --from. A backup names further hosts, which may have a newer one.
// A file that --from names is used in any case.
func (r *recovery) findBackup(ctx context.Context) error {
	named, err := os.Stat(r.from)
	searches := !r.noBackup && (err != nil || named.IsDir())
	if searches {
		if err := r.searchStorages(ctx); err != nil {
			return err
		}
	}
	for asked := -1; searches && asked < len(r.survey.reachableHosts()); {
		asked = len(r.survey.reachableHosts())
		r.backups.addFromHosts(ctx, r.survey.reachableHosts())
		if err := r.backups.downloadNewest(ctx); err != nil {
			return err
		}
		r.survey.askAgents(ctx, byAddress(r.backups.contents.Agents))
	}
	if r.startsAfresh() && !r.noBackup {
		return r.backups.addSkippedTo(errNothingFound)
	}

	r.gatherAgentTrust()
	c := r.backups.contents
	if r.backups.chosen != nil && len(r.survey.reachableHosts()) == 0 && !r.keys.useRootIn(c.Roots) {
		return errors.New("nothing was done: the root key does not belong to this backup; name the right one with --root-key FILE")
	}
	r.inherited.add(&trustv1.Trust{Roots: c.Roots, Revocations: c.Revocations, GossipKeys: c.GossipKeys}, pki.CertificatesIn(c.IssuingCAs))
	if r.inherited.gossipKeys == nil { // no agent answers, and there is no backup
		r.inherited.gossipKeys = [][]byte{gossip.NewKey()}
	}
	return nil
}

// searchStorages adds the backups on the storages of the new controller's host, at its first call.
func (r *recovery) searchStorages(ctx context.Context) error {
	if r.noSSH || r.searchedStorages {
		return nil
	}
	r.searchedStorages = true

	shell, err := r.installer.Login(ctx, r.target)
	if err != nil {
		return fmt.Errorf("nothing was done: %w", err)
	}
	r.backups.addFromStorages(ctx, shell)
	return nil
}

// startsAfresh reports whether the new controller inherits nothing, because there is neither a host agent nor a backup.
func (r *recovery) startsAfresh() bool {
	return len(r.survey.reachableHosts()) == 0 && r.backups.chosen == nil
}

func (r *recovery) chooseNewController(ctx context.Context) (replacementController, error) {
	next := replacementController{name: r.controller, address: netip.AddrPortFrom(r.ip, client.ControllerPort).String()}
	if h := r.survey.hosts[netip.AddrPortFrom(r.ip, onhost.AgentPort).String()]; h != nil {
		next.host = h.name
	}

	if !r.noSSH {
		if err := r.installer.Open(ctx, r.target, r.keys.root.Fleet(), r.ip); err != nil {
			return next, fmt.Errorf("nothing was done: %w", err)
		}
		var enrolled bool
		next.host, enrolled = r.installer.Host()
		next.enrols = !enrolled
		next.reinstalled = !enrolled && slices.ContainsFunc(r.survey.unreachableHosts(), func(h *host) bool { return h.name == next.host })
	}

	if next.name == "" {
		next.name = newControllerName(next, r.survey.controllers())
	}
	return next, nil
}

// newControllerName returns the name of the controller that had the address, or else one that no controller had. Two controllers
// with one name would push each other out of the gossip if the old one returned.
func newControllerName(next replacementController, earlier map[string]string) string {
	if name := earlier[next.address]; name != "" {
		return name
	}
	taken := slices.Collect(maps.Values(earlier))
	base := cmp.Or(next.host, "controller")
	name := base
	for i := 2; slices.Contains(taken, name); i++ {
		name = fmt.Sprintf("%s-%d", base, i)
	}
	return name
}

func (r *recovery) confirm(ctx context.Context) error {
	if r.yes {
		return nil
	}
	if !r.env.InIsTerm || r.env.Format != "table" {
		return errors.New("nothing was done: cannot prompt without a terminal, or with JSON or YAML output; confirm with --yes")
	}
	return r.env.RequireYes(ctx, "Do it? [y/N] ")
}

// writeFiles writes hlctl's context and the controller's folder. It returns their names, and the list that locks the
// earlier controllers out.
func (r *recovery) writeFiles(next replacementController) (name, dir string, list *pki.Revocations, err error) {
	fleet, name, err := r.writeContext([]string{next.address})
	if err != nil {
		return "", "", nil, err
	}
	r.env.Context = name
	c, err := r.env.LoadContext()
	if err != nil {
		return "", "", nil, err
	}

	var seeds []string
	for _, h := range slices.Concat(r.survey.reachableHosts(), r.survey.unreachableHosts()) {
		seeds = append(seeds, h.gossipAddress())
	}
	dir, issuing, err := fleet.CreateControllerFolder(c, next.name, r.ip, seeds, map[string][]byte{
		trust.FleetKeyFile: r.keys.fleetKeyText, "gossip.keys": gossip.EncodeKeys(r.inherited.gossipKeys),
	})
	if err != nil {
		return "", "", nil, err
	}

	if list, err = r.inherited.revokeEarlierCAs(issuing, time.Now()); err != nil {
		return "", "", nil, err
	}
	err = errors.Join(
		durable.Write(filepath.Join(dir, onhost.Revocations), list.PEM()),
		durable.Write(filepath.Join(dir, backup.RecoveredFile), []byte("This controller may lack the records of some guests.\n")),
	)
	return name, dir, list, errors.Join(err, r.settings.writeInto(dir), r.backups.copyTo(filepath.Join(dir, backup.RestoreFile)))
}

// lockOutOldControllers gives the agents that answer the new list, and the gossip keys of the new controller. That controller sends both
// to the others when they return.
func (r *recovery) lockOutOldControllers(ctx context.Context, list *pki.Revocations) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout+time.Duration(len(r.survey.hosts))*time.Second)
	defer cancel()
	var errs []error
	for _, h := range r.survey.reachableHosts() {
		_, err := h.agent.SetTrust(ctx, &agentv1.SetTrustRequest{Trust: &trustv1.Trust{Revocations: list.PEM(), GossipKeys: r.inherited.gossipKeys}})
		if err != nil {
			errs = append(errs, fmt.Errorf("lock the old controller out on %s: %w", h.name, err))
		}
	}
	return errors.Join(errs...)
}
