package setup

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/firstspec"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/cli/trust"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/xslices"
)

// installation is one hlctl init root@HOST. It installs first, because only a host agent can look into a VM. Each stage skips what is
// done, so that the command can be repeated.
type installation struct {
	env                     *command.Env
	setup                   *fleetSetup
	from                    *fromHosts
	install                 Installer
	login                   command.SSHFlags
	yes, dryRun             bool
	passphraseFile, envFile string
}

func (in *installation) run(ctx context.Context) error {
	if err := in.from.checkFlags(); err != nil {
		return err
	}
	d, err := readDotenv(in.envFile)
	if err != nil {
		return err
	}
	hasSpec, err := trust.FileExists(in.setup.spec)
	if err != nil {
		return err
	}

	in.from.withPeers = true
	if err := in.from.readHosts(ctx, in.env, d); err != nil {
		return err
	}
	status, isNewFleet, err := in.findFleet(ctx)
	if err != nil {
		return err
	}

	missing := xslices.Filter(in.from.found.Hosts, func(h *firstspec.Host) bool { return onlineAgentOf(h, status) == nil })
	in.showHosts(missing, isNewFleet)
	if in.dryRun && (len(missing) > 0 || !hasSpec) {
		return in.env.EndDryRun(in.plan(missing, hasSpec))
	}
	if err := in.installHosts(ctx, missing, isNewFleet); err != nil {
		return err
	}

	findings := []string{in.setup.spec + " already exists, and was not changed."}
	if !hasSpec {
		if findings, err = in.writeSpec(ctx, d); err != nil {
			return err
		}
	}

	doc := in.setup.doc()
	doc.Hosts, doc.Skipped = in.from.doc()
	return in.env.Print(doc, func() { in.showResult(append(findings, ignoredEnvNotes(d, in.envFile, in.setup.spec, hasSpec)...)) })
}

// plan returns the steps for --dry-run.
func (in *installation) plan(missing []*firstspec.Host, hasSpec bool) (p command.ClientPlan) {
	for _, h := range missing {
		p.Add(command.Step{Action: "install", Host: h.Name, Reason: "its host agent is not online"})
	}
	for _, s := range in.from.skipped {
		p.Skip(s.Node, s.Cause.Error())
	}
	if !hasSpec {
		p.Add(command.Step{Action: "write", Object: in.setup.spec, Reason: "there is no Spec yet"})
	}
	return p
}

// installHosts installs the hosts whose agents are not online, after one confirmation.
func (in *installation) installHosts(ctx context.Context, missing []*firstspec.Host, isNewFleet bool) error {
	switch {
	case len(missing) == 0:
		return nil
	case in.yes:
	case !in.env.InIsTerm:
		return errors.New("nothing was done, because there is no terminal to ask on; confirm with --yes")
	default:
		if err := in.env.RequireYes(ctx, "Do it? [y/N] "); err != nil {
			return err
		}
	}

	if isNewFleet {
		if err := in.setup.ensureKeys(ctx, in.env, in.passphraseFile); err != nil {
			return err
		}
	}

	for _, h := range missing {
		login := in.login
		if i := slices.Index(in.from.found.Hosts, h); i < len(in.from.hostKeys) {
			login.HostKey = in.from.hostKeys[i]
		}
		if err := in.install(ctx, in.env, h.Target, login); err != nil {
			return fmt.Errorf("%s: %w\nto continue afterwards, run the same hlctl init again", h.Name, err)
		}
	}
	return nil
}

// findFleet takes the fleet of hlctl's context, or else prepares a new one. status is nil while no controller answers.
func (in *installation) findFleet(ctx context.Context) (status *controllerv1.StatusResponse, isNew bool, err error) {
	f := in.setup
	config, err := f.readConfig()
	if err != nil {
		return nil, false, err
	}

	if len(config.Contexts) == 0 {
		first := in.from.found.Hosts[0]
		if !first.Address.IsValid() {
			return nil, false, fmt.Errorf("the address of %s is unknown, so nothing was created\n  name it: hlctl init %s --controller %[1]s@IP",
				first.Name, defaultFleet)
		}
		f.fleet = defaultFleet
		f.controller = first.Name
		f.address = first.Address
		return nil, true, f.inspectFiles()
	}

	c, creds, err := in.env.Credentials()
	if err != nil {
		return nil, false, err
	}
	f.fleet = creds.Identity().Fleet
	f.current = c.Name()
	f.dir = filepath.Dir(c.Cert)
	status, _ = in.env.Status(ctx, rpc.ObserveHosts) // without a controller, the installer sets one up, or says why not
	return status, false, errors.Join(ctx.Err(), f.inspectRootKey())
}

// onlineAgentOf returns the status of a host whose agent is online, or nil.
func onlineAgentOf(h *firstspec.Host, status *controllerv1.StatusResponse) *homelabv1.HostStatus {
	for _, agent := range status.GetHosts() {
		at, _ := netip.ParseAddrPort(agent.GetAddress()) // the zero address is on no host
		isOnHost := at.IsValid() && (slices.Contains(h.Addresses, at.Addr()) || h.ClusterAddress == at.Addr())
		if isOnHost && agent.GetState() == homelabv1.HostState_HOST_STATE_ONLINE {
			return agent
		}
	}
	return nil
}

// sayf prints what belongs to the questions, and not to the result. It keeps the line breaks and spaces at the start.
func (in *installation) sayf(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	words := strings.TrimLeft(text, "\n ")
	start := strings.TrimSuffix(text, words)
	fmt.Fprintln(in.env.ErrOut, start+in.env.Wrap(words, 2*strings.Count(start, " ")))
}

// showHosts lists the hosts, and says what their installation does.
func (in *installation) showHosts(missing []*firstspec.Host, isNewFleet bool) {
	for _, h := range in.from.found.Hosts {
		state := "already installed"
		if slices.Contains(missing, h) {
			state = "to install"
		}
		in.sayf("  %s (%s): Proxmox VE %s, %s; %s", h.Name, h.Target, h.GetPveVersion(), terminal.Plural(len(h.GetVms()), "VM", "VMs"), state)
		for _, text := range missingRequirements(h) {
			in.sayf("    needs %s", text)
		}
	}
	for _, s := range in.from.skipped {
		in.sayf("  %s is skipped: %v; add it later with hlctl hosts add", s.Node, s.Cause)
	}
	if len(missing) == 0 {
		return
	}

	var names []string
	for _, h := range missing {
		names = append(names, h.Name)
	}
	in.sayf("\nThis adds %s to fleet %s, and installs the service hl-agent (ports 8400, 7946).", strings.Join(names, ", "), in.setup.fleet)
	if isNewFleet {
		in.sayf("%s also gets the service hl-controller (ports 8401, 8402, 7947).", in.setup.controller)
	}
	in.sayf("No VM, storage or network is changed. hlctl hosts remove undoes it.")
}

func (in *installation) showResult(findings []string) {
	in.env.Println()
	for _, text := range findings {
		in.env.Println(in.env.Wrap(text, 0))
	}
	if in.setup.rootExists {
		in.env.Println()
		in.setup.showKeysToSave(in.env)
	}

	next := "hlctl apply"
	if in.setup.spec != "homelab.yaml" {
		next += " -f " + in.setup.spec
	}
	in.env.Printf("\nNext: %s\n", next)
}
