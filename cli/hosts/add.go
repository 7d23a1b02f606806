package hosts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/remote"
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/spec"
)

const (
	// onlineTimeout is how long an agent or controller may take to answer after its service is ready. onlinePoll is
	// the polling interval.
	onlineTimeout = 60 * time.Second
	onlinePoll    = 500 * time.Millisecond
)

// hostsAdd holds the options of hosts add, and the connection to the fleet.
type hostsAdd struct {
	env                     *command.Env
	ssh                     command.SSHFlags
	name, address           string
	from, checksum          string
	wantController, replace bool
	etcd                    etcdFlags
	timeout, poll           time.Duration
	port                    uint16 // of controllers

	wanted     onhost.PackageRef
	context    client.Context
	fleet      string
	conn       *client.Controller // nil while no controller answers
	connectErr error              // why no controller answers
}

func newHostsAdd(env *command.Env) *hostsAdd {
	return &hostsAdd{env: env, timeout: onlineTimeout, poll: onlinePoll, port: client.ControllerPort}
}

func hostsAddCommand(env *command.Env) *cobra.Command {
	o := newHostsAdd(env)
	cmd := &cobra.Command{
		Use: "add root@HOST...", Short: "Install and start the host agent over SSH", Args: cobra.MinimumNArgs(1),
		Long: `add installs homelab on hosts. Add the controller's host first: the controller is set up
there from the folder that init created. For each host, add logs in as root and:

  checks    that the host runs Proxmox VE, and what is already installed
  installs  the package that matches this hlctl, after verifying its checksum
  enrols    the host, which gets a certificate; the private key stays on the host
  starts    and enables hl-agent, and waits until the controller can reach it

You are asked to confirm an unknown SSH host key. Without a terminal, use --host-key. A
changed host key is refused. No SSH credentials are stored on the host.

It is safe to run add again: it keeps keys, certificates and state, and does only what
is missing. Run it after a host's address changes, to update its agent and controller.`,
		Example: `  hlctl hosts add root@192.0.2.11
  hlctl hosts add root@192.0.2.11 root@192.0.2.12 root@192.0.2.13
  hlctl hosts add root@192.0.2.14 --host-key SHA256:pXvG... --from /media/usb
  hlctl hosts add root@192.0.2.14 --replace     # it was reinstalled`,
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd.Context(), args) },
	}

	f := cmd.Flags()
	f.StringVar(&o.name, "name", "", "the host's name in the Spec (default its hostname)")
	f.StringVar(&o.address, "address", "", "IP address at which others reach the agent (default the one that you typed)")
	f.StringVar(&o.from, "from", "", "folder with the package (default that of hlctl, then "+onhost.SharedPackages+")")
	f.StringVar(&o.checksum, "checksum", "", "SHA-256 of the package in --from, if it is not the one that belongs to this hlctl")
	f.BoolVar(&o.wantController, "controller", false, "also install another controller on the host; needs an external etcd")
	f.BoolVar(&o.replace, "replace", false, "revoke the host's old certificate, for example after it was reinstalled")
	o.etcd.add(cmd)
	o.ssh.Add(cmd)
	_ = cmd.MarkFlagDirname("from")
	return cmd
}

// addedHost is the state of adding one host.
type addedHost struct {
	*hostsAdd
	target        string
	on            onhost.Root
	seen          onhost.Inspection
	name, address string
	folder        *controllerFolder // the first controller's files, if it is set up on this host
	began         time.Time
	// replacesController is true for hlctl recover, which has had that confirmed.
	replacesController bool

	doc             addedDoc
	pendingWarnings []string // warnings that are printed after the line of the present step
	fresh           bool     // this command enrolled the host, or changed its address
	unmanaged       bool     // the host's agent answers, but has another version than the controller
}

// addedDoc is one host in JSON.
type addedDoc struct {
	Name     string         `json:"name"`
	Target   string         `json:"target"`
	Address  string         `json:"address"`
	Result   string         `json:"result"` // added, unchanged or failed
	Error    string         `json:"error"`
	Warnings []string       `json:"warnings"`
	Seconds  float64        `json:"seconds"`
	Steps    []addedStepDoc `json:"steps"`
}

// addedStepDoc is one step: looked, installed, controller, moved, enrolled, started or online.
type addedStepDoc struct {
	Step    string  `json:"step"`
	Changed bool    `json:"changed"`
	Text    string  `json:"text"`
	Seconds float64 `json:"seconds"`
}

// Install does the work of hosts add for one host, for hlctl init. It prints the steps, but no JSON.
func Install(ctx context.Context, env *command.Env, target string, login command.SSHFlags) error {
	o := newHostsAdd(env)
	o.ssh = login
	if err := o.begin(ctx, []string{target}); err != nil {
		return err
	}
	defer o.disconnect()

	h := &addedHost{hostsAdd: o, target: target, began: env.Now()}
	err := h.add(ctx)
	h.reportResult(err)
	return err
}

// begin checks the arguments, and connects to a controller if one answers.
func (o *hostsAdd) begin(ctx context.Context, targets []string) error {
	if err := o.checkArgs(targets); err != nil {
		return err
	}

	c, creds, err := o.env.Credentials()
	if err != nil {
		return err
	}
	o.context = c
	o.fleet = creds.Identity().Fleet
	return o.connect(ctx)
}

func (o *hostsAdd) disconnect() {
	if o.conn != nil {
		o.conn.Close()
	}
}

func (o *hostsAdd) run(ctx context.Context, targets []string) error {
	if err := o.begin(ctx, targets); err != nil {
		return err
	}
	defer o.disconnect()

	docs := []addedDoc{}
	var wrong []error
	for _, t := range targets {
		h := &addedHost{hostsAdd: o, target: t, began: o.env.Now()}
		h.doc = addedDoc{Target: t, Warnings: []string{}, Steps: []addedStepDoc{}}
		err := h.add(ctx)
		h.reportResult(err)
		docs = append(docs, h.doc)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			wrong = append(wrong, fmt.Errorf("%s: %w", cmp.Or(h.name, t), err))
		}
	}

	if err := o.env.Print(docs, func() {}); err != nil {
		return err
	}
	if len(wrong) > 0 && len(wrong) < len(targets) {
		return &exit.Error{Code: exit.Partial, Err: errors.Join(wrong...)}
	}
	return errors.Join(wrong...)
}

// checkArgs validates the arguments, before any connection is made.
func (o *hostsAdd) checkArgs(targets []string) (err error) {
	for i, t := range targets {
		if _, err := remote.ParseTarget(t); err != nil {
			return err
		}
		if slices.Contains(targets[:i], t) {
			return fmt.Errorf("%s is listed twice", t)
		}
	}

	for flag, value := range map[string]string{"--name": o.name, "--address": o.address, "--host-key": o.ssh.HostKey} {
		if value != "" && len(targets) > 1 {
			return fmt.Errorf("%s applies to a single host; add the hosts one at a time", flag)
		}
	}
	if o.name != "" && !spec.IsName(o.name) {
		return fmt.Errorf("--name %q is not a valid host name: use lower-case letters, digits and hyphens, 63 at most", o.name)
	}
	if o.address != "" {
		if ip, err := netip.ParseAddr(o.address); err != nil || ip.IsUnspecified() || ip.Zone() != "" {
			return fmt.Errorf("--address %q is not the IP address of a host", o.address)
		}
	}

	if err := o.etcd.check(o.wantController); err != nil {
		return err
	}
	o.wanted, err = onhost.SelectPackage(o.from, o.checksum)
	return err
}

// connect connects to a controller. It is not an error if none answers, because the first host may not be added
// yet. It is an error if all deny our certificate, or if the controller has another version than hlctl.
func (o *hostsAdd) connect(ctx context.Context) error {
	o.conn, o.connectErr = o.env.Connect(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if errors.Is(o.connectErr, errdefs.ErrDenied) || errors.Is(o.connectErr, errdefs.ErrRefused) {
		return o.connectErr
	}
	return nil
}

// add runs all steps for one host.
func (h *addedHost) add(ctx context.Context) error {
	h.showProgress("looking")
	if err := h.login(ctx); err != nil {
		return err
	}
	defer func() { _ = h.on.Close() }()
	return h.runSteps(ctx, append([]addStep{{"looked", "looking", h.inspectHost}}, h.changeSteps()...))
}

func (h *addedHost) login(ctx context.Context) error {
	t, err := remote.ParseTarget(h.target)
	if err == nil {
		h.on.Host, err = remote.Dial(ctx, t, h.sshOptions())
	}
	return err
}

// addStep is one step of adding a host.
type addStep struct {
	word, doing string
	do          func(context.Context) (text string, changed bool, err error)
}

// changeSteps returns the steps that follow the probe of the host.
func (h *addedHost) changeSteps() []addStep {
	return []addStep{
		{"installed", "installing", h.installPackage},
		{"controller", "setting up the controller", h.setUpController},
		{movedStep, "changing the address", h.moveAgent},
		{"enrolled", "enrolling", h.enrolAgent},
		{"started", "starting", h.startAgent},
		{"online", "waiting for the host to come online", h.waitUntilOnline},
	}
}

// movedStep is listed only for a host with a new address.
const movedStep = "moved"

func (h *addedHost) runSteps(ctx context.Context, steps []addStep) error {
	for _, step := range steps {
		began := h.env.Now()
		h.showProgress(step.doing)
		text, changed, err := step.do(ctx)
		if err != nil {
			return err
		}
		if changed || step.word != movedStep {
			h.finishStep(step.word, text, changed, h.env.Now().Sub(began))
		}
	}
	return nil
}

// sshOptions returns the SSH options. They clear the progress line before they ask a question.
func (h *addedHost) sshOptions() remote.Options {
	o := h.env.SSHOptions(h.ssh)
	if confirm := o.Confirm; confirm != nil {
		o.Confirm = func(ctx context.Context, question string) (bool, error) {
			h.clearProgress()
			return confirm(ctx, question)
		}
	}
	if secret := o.Secret; secret != nil {
		o.Secret = func(ctx context.Context, question string) (string, error) {
			h.clearProgress()
			return secret(ctx, question)
		}
	}
	return o
}

// showProgress shows the present step on a terminal.
func (h *addedHost) showProgress(what string) {
	if h.env.OutIsTerm && h.env.Format == "table" {
		h.env.Printf("\r\x1b[K%s  %s...", cmp.Or(h.name, h.target), what)
	}
}

func (h *addedHost) clearProgress() {
	if h.env.OutIsTerm && h.env.Format == "table" {
		fmt.Fprint(h.env.Out, "\r\x1b[K")
	}
}

// finishStep records and prints a finished step. A step that changed nothing is not printed, except the first.
func (h *addedHost) finishStep(word, text string, changed bool, took time.Duration) {
	h.clearProgress()
	h.doc.Steps = append(h.doc.Steps, addedStepDoc{word, changed, text, took.Seconds()})
	if h.env.Format != "table" {
		return
	}
	if changed || word == "looked" {
		h.env.Printf("%s  %-10s  %6s  %s\n", h.name, word, show.ShortDuration(took), text)
	}
	for _, w := range h.pendingWarnings {
		h.env.Printf("%s %s: %s\n", h.env.Paint(terminal.Yellow, "!"), h.name, w)
	}
	h.pendingWarnings = nil
}

// warn records a warning, which is printed after the line of the present step.
func (h *addedHost) warn(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	h.doc.Warnings = append(h.doc.Warnings, text)
	h.pendingWarnings = append(h.pendingWarnings, text)
}

// reportResult records and prints the result.
func (h *addedHost) reportResult(err error) {
	h.clearProgress()
	took := h.env.Now().Sub(h.began)
	d := &h.doc
	d.Name = h.name
	d.Address = h.address
	d.Seconds = took.Seconds()
	d.Result = "unchanged"
	if slices.ContainsFunc(d.Steps, func(s addedStepDoc) bool { return s.Changed }) {
		d.Result = "added"
	}

	switch {
	case err != nil:
		d.Result = "failed"
		d.Error = err.Error()
	case h.env.Format != "table":
	case h.unmanaged:
		h.env.Printf("%s is enrolled, but is not managed until it is upgraded: hlctl hosts upgrade %[1]s\n", h.name)
	case d.Result == "unchanged":
		h.env.Printf("%s is already installed, enrolled and online, nothing to do.  (%s)\n", h.name, show.ShortDuration(took))
	default:
		h.env.Printf("%s is online.  (%s)\n", h.name, show.ShortDuration(took))
	}
}

// inspectHost inspects the host, and chooses its name and address. It changes nothing.
func (h *addedHost) inspectHost(ctx context.Context) (string, bool, error) {
	seen, err := onhost.Inspect(ctx, h.on)
	if err != nil {
		return "", false, err
	}
	h.seen = seen

	if err := h.chooseName(); err != nil {
		return "", false, err
	}
	if err := h.chooseAddress(); err != nil {
		return "", false, err
	}
	if h.conn == nil && !h.hasControllerAtOldAddress() {
		if h.folder, err = h.firstControllerFolder(); err != nil {
			return "", false, err
		}
	}

	text := "Proxmox VE " + seen.Proxmox
	switch {
	case seen.Installed == "":
		text += ", homelab is not installed"
	case seen.Cert == nil:
		text += ", homelab " + seen.Installed + ", not enrolled"
	default:
		text += ", homelab " + seen.Installed + ", " + seen.ID.String()
	}
	return text, false, nil
}

// chooseName sets the host's name. A host that is configured already keeps its name.
func (h *addedHost) chooseName() error {
	is := h.seen.Config.Name
	h.name = cmp.Or(h.hostsAdd.name, is, h.seen.Hostname)
	switch {
	case is != "" && h.name != is:
		return errdefs.Errorf(errdefs.ErrRefused, "%s on %s names this host %s, and the name cannot change\n  to use another name, first run: hlctl hosts remove %s\n  then on the host: apt-get purge homelab",
			onhost.AgentConfig, h.seen.Hostname, is, is)
	case !spec.IsName(h.name):
		return errdefs.Errorf(errdefs.ErrInvalid, "the hostname %q cannot be used in the Spec; choose a name with --name NAME (lower-case letters, digits and hyphens)", h.name)
	case h.seen.Cert != nil && h.seen.ID.Fleet != h.fleet:
		return errdefs.Errorf(errdefs.ErrRefused, "the host belongs to another fleet (%s, not %s)\n  to move the host, run with that fleet's configuration: hlctl hosts remove %s\n  then on the host: apt-get purge homelab",
			h.seen.ID.Fleet, h.fleet, h.seen.ID.Name)
	}
	return nil
}

// chooseAddress sets the host's address. The host must have that address, because the agent listens on it.
func (h *addedHost) chooseAddress() error {
	dialled := ""
	if ip := h.on.IP(); ip.IsValid() {
		dialled = ip.String()
	}
	is := h.seen.Config.Advertise
	if !slices.Contains(h.seen.Addresses, parseIP(is)) {
		is = "" // the host has a new address
	}

	h.address = cmp.Or(h.hostsAdd.address, is, dialled)
	ip, err := netip.ParseAddr(h.address)
	if err == nil && slices.Contains(h.seen.Addresses, ip) {
		return nil
	}

	var has []string
	for _, a := range h.seen.Addresses {
		has = append(has, a.String())
	}
	if h.address == "" {
		return errdefs.Errorf(errdefs.ErrRefused, "the host's address is unknown, because SSH connects through another host\n  set the address that the other hosts use with --address IP (the host has %s)", strings.Join(has, ", "))
	}
	return errdefs.Errorf(errdefs.ErrRefused, "%s is not an address of the host, which has %s\n  set the address that the other hosts use with --address IP", h.address, cmp.Or(strings.Join(has, ", "), "none"))
}
