package report

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/show"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/text/redact"
	"github.com/homeiac/homelab/internal/xslices"
)

const (
	// bundledRuns is how many of the latest runs a bundle has, and how many earlier ones that have failed.
	bundledRuns = 10
	// bundledMachines limits the hosts, and the guests of each Spec.
	bundledMachines = 30
	concurrentCalls = 8
	guestTimeout    = 30 * time.Second
)

const (
	guestVersions = `uname -r; grep PRETTY_NAME /etc/os-release; cloud-init --version; PATH=$PATH:/usr/local/bin; k3s --version; ip link; true`
	clusterState  = `PATH=$PATH:/usr/local/bin; k3s kubectl get nodes -o wide 2>&1; k3s kubectl get pods --namespace=kube-system 2>&1; true`
)

// addFleet adds all that needs a controller.
func (b *bundle) addFleet(ctx context.Context, env *command.Env, a answers) {
	c, err := env.Connect(ctx)
	if err != nil {
		b.add("controller", "", err)
		return
	}
	defer c.Close()

	var calls errgroup.Group
	calls.SetLimit(concurrentCalls)
	start := func(add func()) {
		calls.Go(func() error {
			add()
			return nil
		})
	}

	statuses := problem.Specs(a.status)
	if test, err := client.Ask(rpc.WithSpec(ctx, spec.SelftestName), c.Status, &controllerv1.StatusRequest{Fresh: true, Looks: true}); err == nil {
		statuses = append(statuses, test)
	}
	for _, s := range statuses {
		b.addSpec(ctx, c, s.GetSpec())
	}
	for _, p := range problem.Of(a.status, env.Now()) {
		b.add("problems.txt", p.Text(), nil)
	}

	b.add("runs", "", a.runsErr)
	latest := firstOf(a.runs, bundledRuns)
	failed := xslices.Filter(a.runs[len(latest):], func(r *controllerv1.RunRecord) bool { return hasFailed(r) })
	for _, r := range slices.Concat(latest, firstOf(failed, bundledRuns)) {
		start(func() { b.addRun(ctx, c, r) })
	}
	for _, h := range firstOf(a.status.GetHosts(), bundledMachines) {
		start(func() { b.addHost(ctx, c, h.GetName()) })
	}
	for _, s := range statuses {
		for _, g := range firstOf(s.GetGuests(), bundledMachines) {
			start(func() { b.addGuest(rpc.WithSpec(ctx, s.GetSpec()), c, g) })
		}
	}
	_ = calls.Wait() // no call returns an error
}

func firstOf[T any](all []T, n int) []T { return all[:min(n, len(all))] }

func (b *bundle) addSpec(ctx context.Context, c *client.Controller, name string) {
	file := "specs/" + cmp.Or(name, "default") + ".yaml"
	resp, err := client.Ask(rpc.WithSpec(ctx, name), c.GetSpec, &controllerv1.GetSpecRequest{})
	if err != nil {
		b.add(file, "", err)
		return
	}

	sp, _ := spec.ParseStored(resp.GetFile(), resp.GetText()) // the faults could quote values
	if sp == nil {
		b.add(file, "", errors.New("this hlctl cannot read the Spec"))
		return
	}
	text, secrets := sp.Shareable()
	b.secrets = append(b.secrets, secrets...)
	b.add(file, string(text), nil)
}

func (b *bundle) addRun(ctx context.Context, c *client.Controller, r *controllerv1.RunRecord) {
	events, err := eventsOf(ctx, c, r.GetRun())
	lines := []string{r.GetWhat()}
	for _, e := range events {
		lines = append(lines, describeEvent(e))
	}
	b.add(fmt.Sprintf("runs/%04d-%s.txt", r.GetRun(), r.GetState()), strings.Join(lines, "\n"), err)
}

// continuedValue matches a line of a value that a kubelet logs on several lines, such as a container with a script. Each begins with
// a tab, or with eight spaces after journalctl's prefix. The line that says what the value is may lie before the excerpt.
var continuedValue = regexp.MustCompile(`(?m)^(?:\t|(.*?\]: )(?:\t| {8})).*`)

// describeEvent returns what a viewer sees of an event. A failure has its whole text and its evidence, except for what the user's
// own commands may have printed, and for the names of files in a backup.
func describeEvent(e *homelabv1.Event) string {
	visible := rpc.EventForViewer(e)
	text := visible.GetText()
	runsUsersCommands := strings.HasPrefix(e.GetStep(), "verify") || strings.HasPrefix(e.GetStep(), "boot/")
	listsFiles := strings.HasPrefix(e.GetStep(), "copy_files/")
	switch {
	case e.GetCall() != nil:
		text = show.CallLine(visible.GetCall())
	case e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_FAILED && !runsUsersCommands && !listsFiles:
		text = e.GetText()
	}

	for _, part := range e.GetEvidence() {
		if part.GetPrivate() {
			part.Text = "(omitted; hlctl runs show has it)"
		}
		part.Text = continuedValue.ReplaceAllString(part.GetText(), "$1\t"+omitted)
	}
	return human.Join("  ", formatTime(e.GetTime().AsTime()), enumWord(e.GetKind(), "EVENT_KIND_"), cmp.Or(e.GetStep(), e.GetGuest()), text) + show.EvidenceText(e.GetEvidence())
}

// privateInLog matches where a line of our daemons' logs may go on with a command of the user, or with the later lines of an error.
var privateInLog = regexp.MustCompile(`(?i)(\\n|\bverify|\bexec).*`)

func (b *bundle) addHost(ctx context.Context, c *client.Controller, host string) {
	resp, err := client.Ask(ctx, c.DescribeHost, &controllerv1.DescribeHostRequest{Host: host})
	b.add("hosts/"+host, "", err)
	for _, part := range resp.GetParts() {
		b.add("hosts/"+host+"/"+path.Base(part.GetTitle())+".txt", privateInLog.ReplaceAllString(part.GetText(), "$1 "+omitted), nil)
	}
}

func (b *bundle) addGuest(ctx context.Context, c *client.Controller, g *controllerv1.GuestStatus) {
	ctx, cancel := context.WithTimeout(ctx, guestTimeout)
	defer cancel()

	script := guestVersions
	if g.GetRole() == homelabv1.Role_ROLE_SERVER {
		script += "; " + clusterState
	}
	text, err := c.ReadOutput(ctx, g.GetName(), nil, "sh", "-c", script)
	b.add("guests/"+g.GetName()+".txt", redact.Tail(string(text)), err)
}
