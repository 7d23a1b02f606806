package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/pki"
)

func TestApplyJSONEndsWithExactlyTheContractsSummary(t *testing.T) {
	r := newRig(t)
	scenes["fresh"](r.Fake)
	got := r.Run("apply", "--yes", "-o", "json")
	clitest.Wants(t, got, 0)
	lines := strings.Split(strings.TrimSuffix(got.Out, "\n"), "\n")
	for _, line := range lines {
		var v map[string]any
		if err := json.Unmarshal([]byte(line), &v); err != nil {
			t.Errorf("not one document a line: %v: %s", err, line)
		}
	}
	const want = `{"summary":{"done":14,"failed":0,"skipped":0,"refused":0,"unchanged":0,"mutatingCalls":11,"seconds":100.2}}`
	if last := lines[len(lines)-1]; last != want {
		t.Errorf("last line %s\nwant %s", last, want)
	}
}

func TestSecondsInJSONAreToTheMillisecond(t *testing.T) {
	got, err := json.Marshal(show.Seconds(durationpb.New(9399 * time.Millisecond)))
	if err != nil {
		t.Fatalf("Marshal: %v", err)
	}
	if want := "9.399"; string(got) != want {
		t.Errorf("JSON = %q, want %q", string(got), want)
	}
}

func TestApplyIsNotSentWithoutConfirmation(t *testing.T) {
	r := newRig(t)
	scenes["partial"](r.Fake)
	r.BeforeSend = func(context.Context, *controllerv1.ApplyResponse) { t.Error("apply was called") }
	clitest.Wants(t, r.Run("apply"), 1, "nothing was done", "--yes")
	clitest.Wants(t, r.Run("apply", "-o", "json"), 1, "nothing was done", "--yes")
}

func TestCtrlCAtTheQuestion(t *testing.T) {
	r := newRig(t)
	scenes["partial"](r.Fake)
	r.BeforeSend = func(context.Context, *controllerv1.ApplyResponse) { t.Error("apply was called") }
	ctx, cancel := context.WithCancel(t.Context())
	never, w := io.Pipe() // nobody types
	defer w.Close()

	got := r.RunWith(ctx, never, func(a *command.Env) {
		a.InIsTerm = true
		a.ErrOut.(*clitest.Buffer).OnWrite = func(all string) {
			if strings.HasSuffix(all, "[y/N] ") {
				cancel()
			}
		}
	}, "apply")

	clitest.Wants(t, got, 1)
	clitest.Lacks(t, got.Out, "done")
	clitest.Contains(t, got.Err, "interrupted")
}

func TestCtrlCInARunNamesTheRunningSteps(t *testing.T) {
	r := newRig(t)
	scenes["partial"](r.Fake)
	ctx, cancel := context.WithCancel(t.Context())
	r.BeforeSend = func(call context.Context, part *controllerv1.ApplyResponse) {
		if part.GetEvent().GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_DONE && part.GetEvent().GetStep() == "boot/pve4/k3s-4" {
			<-call.Done() // it would take for ever
		}
	}
	got := r.RunWith(ctx, strings.NewReader(""), func(a *command.Env) {
		a.Out.(*clitest.Buffer).OnWrite = func(all string) {
			if strings.Contains(all, "cloud-init running") {
				cancel()
			}
		}
	}, "apply", "--yes")
	clitest.Wants(t, got, 1, "error: interrupted: no new steps will start\n  these steps will still finish: k3s-4 (booting)", "to continue, run the same command again")
}

func TestCtrlCWhileReadingStandardInput(t *testing.T) {
	r := newRig(t)
	ctx, cancel := context.WithCancel(t.Context())
	never, w := io.Pipe()
	defer w.Close()
	cancel()
	clitest.Wants(t, r.RunWith(ctx, never, nil, "exec", "-i", "k3s-1", "--", "cat"), 255, "interrupted")
}

func TestControllerThatDiesInARun(t *testing.T) {
	r := newRig(t)
	scenes["partial"](r.Fake)
	r.BeforeSend = func(_ context.Context, part *controllerv1.ApplyResponse) {
		if part.GetEvent().GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS {
			panic("dies")
		}
	}
	clitest.Wants(t, r.Run("apply", "--yes"), 1, "internal error", "these steps will still finish: k3s-4 (booting)", "to continue, run the same command again")
}

func TestUnreachableControllersAreListedInTheError(t *testing.T) {
	r := newRig(t)
	r.Configure("127.0.0.1:1", "127.0.0.1:2")
	clitest.Wants(t, r.Run("hosts"), 1,
		"error: no controller responds\n  127.0.0.1:1: dial tcp 127.0.0.1:1: connect: connection refused\n  127.0.0.1:2: dial tcp 127.0.0.1:2: connect: connection refused\n",
		"systemctl status hl-controller", "DIR/hlctl.yaml")
	clitest.Wants(t, r.Run("exec", "k3s-1", "--", "true"), 255, "no controller responds")
	clitest.Wants(t, r.Run("version"), 1, "hlctl ", "no controller responds")
}

func TestConnectFallsBackToAnotherController(t *testing.T) {
	r := newRig(t)
	scenes["healthy"](r.Fake)
	r.Configure("127.0.0.1:1", r.Address)
	clitest.Wants(t, r.Run("hosts"), 0, "pve1")
	r.Configure(r.Address, "127.0.0.1:1")
	clitest.Wants(t, r.Run("hosts"), 0, "pve1")
}

func TestExpiredCertificateIsOneClearError(t *testing.T) {
	r := newRig(t)
	r.Configure(r.Address, "127.0.0.1:1", "127.0.0.1:2")
	r.Issue("admin", pki.Identity{Role: pki.RoleAdmin, Name: "laptop"}, -time.Minute)
	got := r.Run("status")
	clitest.Wants(t, got, 1, "the certificate DIR/admin.pem of admin@laptop expired on ", "hlctl trust renew", "hl-controller issue-admin")
	if n := strings.Count(got.Err, "expired"); n != 1 {
		t.Errorf("it is said %d times:\n%s", n, got.Err)
	}
}

func TestCertificateOfAnotherFleet(t *testing.T) {
	r := newRig(t)
	other, err := pki.NewCA("other", time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	r.Write("ca.pem", string(other.Cert()))
	clitest.Wants(t, r.Run("status"), 1, "did not issue", "openssl x509")
}

func TestConfigurationIsStrict(t *testing.T) {
	good := func(address string) string {
		return fmt.Sprintf("contexts: {admin: {controllers: [%q], ca: ca.pem, cert: admin.pem, key: admin.key}}\n", address)
	}
	for name, c := range map[string]struct {
		text string
		args []string
		want string
	}{
		"empty":              {"", nil, "DIR/hlctl.yaml: no contexts are defined"},
		"unknown key":        {"current: admin\nserver: x\n", nil, "DIR/hlctl.yaml:2: unknown key server"},
		"unknown inner key":  {"contexts:\n  a: {controller: x}\n", nil, "DIR/hlctl.yaml:2: unknown key controller"},
		"no contexts":        {"current: admin\n", nil, "no contexts are defined; for example"},
		"none is current":    {good("127.0.0.1:1"), nil, "no current context is set; choose one with --context NAME (available: admin)"},
		"no such context":    {good("127.0.0.1:1"), []string{"--context", "x"}, `there is no context "x"; choose one with --context NAME (available: admin)`},
		"no controllers":     {"current: a\ncontexts: {a: {ca: a, cert: b, key: c}}\n", nil, "context a names no controllers"},
		"no key":             {"current: a\ncontexts: {a: {controllers: [\"127.0.0.1:1\"], ca: a, cert: b}}\n", nil, "context a needs ca, cert and key"},
		"a name":             {"current: admin\n" + good("controller:8401"), nil, `controller "controller:8401" is not IP:PORT`},
		"certificate absent": {"current: a\ncontexts: {a: {controllers: [\"127.0.0.1:1\"], ca: ca.pem, cert: none.pem, key: admin.key}}\n", nil, "DIR/none.pem: no such file or directory\n  correct ca, cert and key in DIR/hlctl.yaml"},
		"two documents":      {"current: admin\n" + good("127.0.0.1:1") + "---\ncurrent: b\n", nil, "the file has a second YAML document"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.Write("hlctl.yaml", c.text)
			clitest.Wants(t, r.Run(append(c.args, "hosts")...), 1, "error: ", c.want)
		})
	}

	t.Run("absent", func(t *testing.T) {
		r := newRig(t)
		if err := os.Remove(r.Path("hlctl.yaml")); err != nil {
			t.Fatal(err)
		}
		clitest.Wants(t, r.Run("hosts"), 1, "there is no client configuration DIR/hlctl.yaml", "hlctl init", "--config FILE", "contexts:")
	})
}

func TestValidate(t *testing.T) {
	r := newRig(t)
	good, err := os.ReadFile(r.Path("homelab.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	spec := func(old, replacement string) {
		r.Write("homelab.yaml", strings.Replace(string(good), old, replacement, 1))
	}
	clitest.Wants(t, r.Run("validate"), 0, "homelab.yaml is valid: 2 hosts, 3 guests.   hlctl plan -f homelab.yaml")

	spec("guests:", "sshKey: x\nguests:")
	spec2 := strings.Replace(string(good), "memory: 2GiB", "memory: 4GBB", 1)
	r.Write("homelab.yaml", strings.Replace(spec2, `sshKeys: [`, `sshKeys: [~/none/id.pub, `, 1))
	t.Setenv("HOME", r.Dir)
	got := r.Run("validate")
	clitest.Wants(t, got, 1, `homelab.yaml:22:11: defaults.memory: "4GBB" is not a size`, "1 error.", "warning: homelab.yaml:19:13:", "~/none/id.pub does not exist")
	if strings.Contains(got.Err, "error:") {
		t.Errorf("faults stand for themselves:\n%s", got.Err)
	}
	clitest.Wants(t, r.Run("plan"), 1, `"4GBB" is not a size`, "~/none/id.pub does not exist", "2 errors.")

	got = r.Run("validate", "-o", "json")
	clitest.Wants(t, got, 1)
	var doc struct {
		Faults, Warnings []struct {
			Line    int
			Message string
		}
	}
	clitest.Decode(t, got, &doc)
	if len(doc.Faults) != 1 || doc.Faults[0].Line != 22 {
		t.Errorf("faults = %+v, want one in line 22", doc.Faults)
	}
	if len(doc.Warnings) != 1 {
		t.Errorf("warnings = %+v, want one", doc.Warnings)
	}

	// Only the key file is missing. That is a warning for validate, and an error for the commands that send the Spec.
	// A key file beside the Spec is found from any folder.
	spec(`sshKeys: [`, `sshKeys: [./id.pub, `)
	clitest.Wants(t, r.Run("validate"), 0, "is valid", "warning: ", "./id.pub does not exist")
	clitest.Wants(t, r.Run("apply", "--yes"), 1, "./id.pub does not exist", "1 error.")
	_, key, _ := strings.Cut(string(good), `sshKeys: ["`)
	key, _, _ = strings.Cut(key, `"]`)
	r.Write("id.pub", key+"\n")
	clitest.Wants(t, r.Run("validate", "-f", r.Path("homelab.yaml")), 0, "is valid")
}

// utf16 encodes a text as Notepad saves it under "Unicode".
func utf16(text string) string {
	return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
}

// The Spec, its key file and hlctl's configuration are read in the encodings that editors write.
func TestInputFilesMayHaveEditorEncodings(t *testing.T) {
	r := newRig(t)
	file := func(name string) string { return clitest.ReadFile(t, r.Path(name)) }

	config := file("hlctl.yaml")
	before, key, _ := strings.Cut(file("homelab.yaml"), `sshKeys: ["`)
	key, after, _ := strings.Cut(key, `"]`)
	good := before + "sshKeys: [./id.pub]" + after

	for name, save := range map[string]func(string) string{
		"UTF-16":    utf16,
		"a mark":    func(text string) string { return "\ufeff" + text },
		"CR only":   func(text string) string { return strings.ReplaceAll(text, "\n", "\r") },
		"CR and LF": func(text string) string { return strings.ReplaceAll(text, "\n", "\r\n") },
	} {
		t.Run(name, func(t *testing.T) {
			r.Write("homelab.yaml", save(good))
			r.Write("id.pub", save(key+"\n"))
			r.Write("hlctl.yaml", save(config))
			got := r.Run("validate")
			clitest.Wants(t, got, 0, "is valid: 2 hosts, 3 guests")
			clitest.Lacks(t, got.Err, "id.pub")
			clitest.Wants(t, r.Run("hosts"), 0)

			r.Write("homelab.yaml", save(strings.Replace(good, "memory: 2GiB", "memory: 2GBB", 1)))
			line := strings.Count(good[:strings.Index(good, "memory: 2GiB")], "\n") + 1
			clitest.Wants(t, r.Run("validate"), 1, fmt.Sprintf("homelab.yaml:%d:11: defaults.memory", line))
		})
	}

	r.Write("homelab.yaml", "apiVersion: homelab/v1\nname: \"B\xfcro\"\n")
	clitest.Wants(t, r.Run("validate"), 1, "homelab.yaml:2:9: this character is not UTF-8: save the file with the encoding UTF-8")
	r.Write("hlctl.yaml", "current: b\xfcro\n"+config)
	clitest.Wants(t, r.Run("hosts"), 1, "hlctl.yaml:1: this character is not UTF-8")

	for _, indent := range []string{"\n\u00a0\u00a0", "\n \u00a0"} {
		r.Write("homelab.yaml", strings.ReplaceAll(good, "\n  ", indent))
		clitest.Wants(t, r.Run("validate"), 1, "homelab.yaml:", "a no-break space or a similar character (U+00A0)")
		r.Write("hlctl.yaml", config+"more:"+indent+"a: 1\n")
		clitest.Wants(t, r.Run("hosts"), 1, "hlctl.yaml:", "a no-break space or a similar character (U+00A0)")
	}
}

func TestPlanExitCodes(t *testing.T) {
	skip := unreachableNote("k3s-5", "pve5")
	healthy := unchangedNote("k3s-1", "pve1")
	someStep := step("start/pve1/k3s-1", "stopped")
	for name, c := range map[string]struct {
		plan   *homelabv1.Plan
		guests []*controllerv1.GuestStatus
		want   int
	}{
		"nothing to do":             {&homelabv1.Plan{Notes: []*homelabv1.Note{healthy}}, nil, 0},
		"steps":                     {&homelabv1.Plan{Steps: []*homelabv1.Step{someStep}}, nil, 2},
		"steps and refused":         {&homelabv1.Plan{Steps: []*homelabv1.Step{someStep}, Notes: []*homelabv1.Note{{Kind: homelabv1.NoteKind_NOTE_KIND_REFUSED}}}, nil, 3},
		"steps and skipped":         {&homelabv1.Plan{Steps: []*homelabv1.Step{someStep}, Notes: []*homelabv1.Note{skip}}, nil, 2},
		"skipped, the rest is well": {&homelabv1.Plan{Notes: []*homelabv1.Note{skip, healthy}}, nil, 3},
		"skipped, nothing is well":  {&homelabv1.Plan{Notes: []*homelabv1.Note{skip}}, nil, 1},
		"waiting, the rest is well": {&homelabv1.Plan{Notes: []*homelabv1.Note{{Kind: homelabv1.NoteKind_NOTE_KIND_WAITING, Guest: "k3s-5"}, healthy}}, nil, 3},
		"skipped, a guest is well":  {&homelabv1.Plan{Notes: []*homelabv1.Note{skip}}, []*controllerv1.GuestStatus{{Health: controllerv1.Health_HEALTH_HEALTHY}}, 3},
	} {
		if got := exit.Code(planExitError(c.plan, c.guests)); got != c.want {
			t.Errorf("%s: exit %d, want %d", name, got, c.want)
		}
	}
}

func TestApplyExitCodes(t *testing.T) {
	for name, c := range map[string]struct {
		sum  *homelabv1.Summary
		want int
	}{
		"nothing to do":              {&homelabv1.Summary{Unchanged: 5, SomethingHealthy: true}, 0},
		"done":                       {&homelabv1.Summary{Done: 5}, 0},
		"failed, something done":     {&homelabv1.Summary{Done: 1, Failed: 1}, 3},
		"skipped, something healthy": {&homelabv1.Summary{Skipped: 1, SomethingHealthy: true}, 3},
		"nothing done nor healthy":   {&homelabv1.Summary{Failed: 1, Skipped: 3}, 1},
		"refused alone":              {&homelabv1.Summary{Refused: 1}, 1},
		"API silent":                 {&homelabv1.Summary{Unchanged: 5, ApiSilent: true}, 3},
	} {
		if got := exit.Code(show.ApplyExitError(c.sum)); got != c.want {
			t.Errorf("%s: exit %d, want %d", name, got, c.want)
		}
	}
}

func TestEveryCommandHasHelpAndExamples(t *testing.T) {
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		for field, text := range map[string]string{"Short": c.Short, "Long": c.Long, "Example": c.Example} {
			if text == "" {
				t.Errorf("%s: %s is empty, want a text", c.CommandPath(), field)
			}
		}
		for line := range strings.SplitSeq(c.Long+"\n"+c.Example+"\n"+c.Short, "\n") {
			if len(line) > 88 {
				t.Errorf("%s: a line of %d: %s", c.CommandPath(), len(line), line)
			}
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(rootCommand(command.New(terminal.OpenTerminal(os.Stdin, os.Stdout, os.Stderr))))
}

func TestConflictingFlagsAreNamed(t *testing.T) {
	got := newRig(t).Run("hosts", "remove", "pve1", "--purge", "--no-ssh")
	clitest.Wants(t, got, 1, "--no-ssh and --purge cannot be used together")
}

func TestCompletion(t *testing.T) {
	r := newRig(t)
	for _, shell := range []string{"bash", "zsh", "fish"} {
		clitest.Wants(t, r.Run("completion", shell), 0, "hlctl")
	}
	clitest.Wants(t, r.Run("__complete", "hosts", "-o", ""), 0, "json\n", "yaml\n")

	scenes["fleet"](r.Fake)
	r.SnapshotList = &controllerv1.ListSnapshotsResponse{Snapshots: []*homelabv1.Snapshot{{Name: "good"}}}
	for line, want := range map[string]string{"guests delete": "old", "hosts drain": "pve1", "k3s restore": "good", "k3s snapshot rm": "good", "apply --destroy": "old"} {
		clitest.Wants(t, r.Run(slices.Concat([]string{"__complete"}, strings.Fields(line), []string{""})...), 0, want+"\n", ":4\n")
	}
}

func TestTablesFitEightyColumns(t *testing.T) {
	r := newRig(t)
	scenes["fleet"](r.Fake)
	// Names as long as those of a typical fleet.
	c := r.Fleet.GetCluster()
	c.Members = c.GetMembers()[:3]
	c.Nodes = c.GetNodes()[:3]
	for i := range 3 {
		name := strings.Replace(c.GetNodes()[i].GetName(), "k3s", "k3s-vm-pumped-pigl", 1)
		c.Nodes[i].Name = name
		c.Members[i].Node = name
		c.Members[i].Guest = name
	}
	for _, g := range r.Fleet.GetGuests() {
		if g.GetName() != "k3s-4" && g.GetName() != "k3s-cold" {
			g.Name = strings.Replace(g.GetName(), "k3s", "k3s-vm-pumped-pigl", 1)
			g.Host = strings.Replace(g.GetHost(), "pve", "pumped-pigl", 1)
			g.Addresses = []string{"192.168.40.212"}
			g.NodeName = g.GetName()
		}
	}

	for _, command := range []string{"status", "guests", "hosts", "k3s status"} {
		for line := range strings.Lines(r.Run(strings.Fields(command)...).Out) {
			if n := len([]rune(strings.TrimSuffix(line, "\n"))); n > 80 {
				t.Errorf("%s: %d columns: %s", command, n, line)
			}
		}
	}
}

func TestMistypedCommandIsAUsageErrorInEveryGroup(t *testing.T) {
	r := newRig(t)
	groups := 0
	var try func(cmd *cobra.Command, args ...string)
	try = func(cmd *cobra.Command, args ...string) {
		for _, sub := range cmd.Commands() {
			if !sub.HasSubCommands() {
				continue
			}
			groups++
			path := append(slices.Clone(args), sub.Name())
			clitest.Wants(t, r.Run(append(slices.Clone(path), "creat")...), 1, `unknown command "creat"`, "--help")
			try(sub, path...)
		}
	}

	root := rootCommand(command.New(terminal.OpenTerminal(os.Stdin, os.Stdout, os.Stderr)))
	root.InitDefaultCompletionCmd()
	try(root)
	if groups < 9 {
		t.Errorf("%d groups of commands were found", groups)
	}

	for _, args := range [][]string{{"token"}, {"k3s"}, {"completion"}} {
		clitest.Succeeds(t, r.Run(args...), "Commands:")
	}
}

func TestSpecIsReadFromStandardInput(t *testing.T) {
	r := newRig(t)
	from := func(text string, args ...string) clitest.Result {
		return r.RunWith(t.Context(), strings.NewReader(text), func(*command.Env) {}, args...)
	}
	const valid = "apiVersion: homelab/v1\nname: home\n"
	clitest.Wants(t, from(valid, "validate", "-f", "-"), 0, "<stdin> is valid")
	clitest.Wants(t, from(valid+"nonsense: 1\n", "plan", "-f", "-"), 1, "<stdin>:3:1: nonsense")
	clitest.Wants(t, from(valid, "import", "117", "-f", "-", "--write"), 1, "--write needs a regular file")
	clitest.Wants(t, from(strings.Repeat("#", 17<<20), "validate", "-f", "-"), 1, "is larger than the limit of 16 MiB")
	scenes["partial"](r.Fake)
	clitest.Wants(t, from(valid, "apply", "-f", "-"), 1, "nothing was done", "--yes")
}
