//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// notTyped are the commands of the manual that a lab cannot take, and what runs them instead.
var notTyped = []struct{ command, by string }{
	{`^hlctl recover `, "TestRecoverReplacesALostController, TestRecoverRestoresAClusterOnNewHosts"},
	{`^hlctl backup .*--from`, "TestBackupsAreCopiedVerifiedAndRestored, TestBackupsGoToARealS3Server"},
	{`^hlctl backup create worker-1$`, "TestNightOfPruning"},
	{`^hlctl guests (stop|start) worker-1$`, "TestVolumesComeBackFromProxmoxBackups"},
	{`^hlctl volumes (restore |ls |test)`, "TestFilesComeBackAndNothingIsLeft, kubernetes.TestQuickStart"},
	{`^make (un)?install`, "test.TestDistMakeInstallAndUninstall"},
	{`^make `, ".ci/run"},
	{`hosts (add|upgrade)|hosts remove pve\d( --(ssh|purge|yes)|$)`, "TestHostsAreUpgradedAndRemoved, TestInstallationOfAFirstHost"},
	{`--from-hosts`, "cli/setup.TestInitFromHosts"},
	{`--from-api`, "cli/setup.TestInitWritesTheSameSpecOverAPIAndSSH, TestManualCommandsWork, hl-lab demo ssl"},
	{`^hlctl init root@`, "TestGuideWorksFromFirstPageToLast, TestDistEachInstallationAddsAHostAndAppliesASpec, hl-lab demo adopted"},
	{`selftest --to`, "TestSelftestWorksOnANewHostWith4GiBToSpare"},
	{`hl-agent enrol`, "TestInstallationOfAFirstHost"},
}

var (
	// ours finds a command of our programs at the start of a line of a code block.
	ours = regexp.MustCompile(`^(make |hlctl |bin/hl-lab |.*(\$\(hlctl|\| hl-agent) )`)
	// endless are the commands that run until Ctrl-C.
	endless = regexp.MustCompile(`--follow|--watch|^hlctl dashboard( -f| --no-browser| --port|$)`)
	// addsAccess are the commands that add a certificate, or use an added one.
	addsAccess = regexp.MustCompile(`trust add|--config ci/`)
	// addsURL finds a command that would send a message to a real service.
	addsURL = regexp.MustCompile(`notify add (--heartbeat )?\S+`)
	// confirmation finds the flags that a command asks for when nobody can answer its question.
	confirmation = regexp.MustCompile(`(?:confirm with|confirm its name:|confirmed by name:\s+hlctl .*) (--(?:yes|new-spec).*)`)
)

// codeOf returns the lines of a page's code blocks, without comments.
func codeOf(t *testing.T, page string) (lines []string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	fence := ""
	for line := range strings.Lines(strings.ReplaceAll(string(text), "\\\n", "")) {
		code, _, _ := strings.Cut(strings.TrimSpace(line), "  #")
		switch {
		case strings.HasPrefix(code, "```") && fence == "":
			fence = code
		case code == "```":
			fence = ""
		case fence != "", strings.HasPrefix(line, "    "):
			lines = append(lines, strings.TrimSpace(strings.TrimPrefix(code, "$ ")))
		}
	}
	return lines
}

// hlctlCommands returns the names of all commands, such as "k3s restore". A test of package cli keeps their list complete.
func hlctlCommands(t *testing.T) (names []string) {
	t.Helper()
	for _, m := range regexp.MustCompile("(?m)^- `hlctl (.+?)`").FindAllStringSubmatch(readGuidePage(t, "../reference/commands.md"), -1) {
		names = append(names, m[1])
	}
	return names
}

// examplesInHelp returns the examples in the help of all commands, without comments.
func examplesInHelp(t *testing.T) (lines []string) {
	t.Helper()
	for _, name := range hlctlCommands(t) {
		_, examples, _ := strings.Cut(run(t, "hlctl", strings.Fields("help "+name)...).stdout, "\nExamples:\n")
		examples, _, _ = strings.Cut(examples, "\n\n")
		for line := range strings.Lines(strings.ReplaceAll(examples, "\\\n", "")) {
			code, _, _ := strings.Cut(strings.TrimSpace(line), "  #")
			lines = append(lines, strings.TrimSpace(code))
		}
	}

	if len(lines) < 100 {
		t.Fatalf("only %d examples were found", len(lines))
	}
	return lines
}

// reader is somebody who types the manual into a shell, in a folder with a homelab.yaml.
type reader struct {
	l   *lab
	dir string
	// timeout is how long one command may take.
	timeout time.Duration
	// person is nil unless the commands have a terminal.
	person *person
}

func newReader(l *lab) *reader {
	r := &reader{l: l, dir: l.path("reader"), timeout: commandTimeout}
	if err := os.MkdirAll(r.dir+"/path", 0o700); err != nil {
		l.t.Fatal(err)
	}
	// ssh only says how it was called. realSSHLogsIn uses the real one.
	r.must(`ln -s ` + bin + ` bin; cp ../homelab.yaml .; mkdir -p .config/homelab; cp ../hlctl.yaml ../pki/fleet.key .config/homelab
cp ../pki/ca.pem .config/homelab/root-ca.pem; cp ../pki/ca.key .config/homelab/root-ca.key
printf '#!/bin/sh\necho ssh "$@"\n' >path/ssh; command -v jq || printf '#!/bin/sh\ncat\n' >path/jq; chmod +x path/*`)
	return r
}

// sh runs a script. One that is endless gets Ctrl-C after a while, and has succeeded if it was still running.
func (r *reader) sh(script string) result {
	limit := r.timeout
	if endless.MatchString(script) {
		limit = 2 * time.Second
	}
	ctx, cancel := context.WithTimeout(r.l.t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Dir = r.dir
	cmd.Env = []string{"GOMAXPROCS=1", "GOGC=400", "HOME=" + r.dir, "PATH=" + r.dir + "/path:" + bin + ":" + os.Getenv("PATH")}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if r.person != nil {
		cmd.Stdin = r.person.tty
		cmd.Stderr = io.MultiWriter(&stderr, r.person)
	}
	began := time.Now()
	_ = cmd.Run() // the exit code tells
	res := result{argv: []string{script}, stdout: stdout.String(), stderr: stderr.String(), exit: cmd.ProcessState.ExitCode(), took: time.Since(began)}
	if endless.MatchString(script) && ctx.Err() != nil {
		res.exit = 0
	}
	return res
}

func (r *reader) must(script string) {
	r.l.t.Helper()
	r.sh(script).mustExit(r.l.t, 0)
}

// typeAndSee runs a command, and confirms it as its message says. It must succeed, and its output must have each promised
// line. Spaces and line breaks do not count, and ... stands for any text.
func (r *reader) typeAndSee(command, promised string) {
	t := r.l.t
	t.Helper()
	res := r.sh(command)
	for range 2 {
		if asks := confirmation.FindStringSubmatch(res.stderr); asks != nil {
			command += " " + asks[1]
			res = r.sh(command)
		}
	}
	t.Log(res)
	planned := res.exit == 2 && strings.Contains(command, "--dry-run")
	if res.exit != 0 && !planned {
		t.FailNow()
	}
	for line := range strings.Lines(promised) {
		pattern := strings.ReplaceAll(regexp.QuoteMeta(inOneLine(line)), `\.\.\.`, ".*")
		if !regexp.MustCompile(pattern).MatchString(inOneLine(res.stderr + res.stdout)) {
			t.Errorf("%s: %q does not appear", command, line)
		}
	}
}

// docs/developers/lab.md from top to bottom. Its last apply is partial, because a host is off.
func TestManualOfTheLabWorks(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{hosts: 5})
	r := newReader(l)

	typed := 0
	for _, line := range codeOf(t, "../../docs/developers/lab.md") {
		if strings.HasPrefix(line, "make ") || strings.Contains(line, "go test") {
			continue
		}
		line = strings.NewReplacer("/tmp/lab", l.dir, "NET", l.net).Replace(line)
		if strings.HasPrefix(line, "hlctl apply") || strings.HasPrefix(line, "hlctl recover") {
			line += " --yes"
		}
		if res := r.sh(line); res.exit != 0 && (res.exit != 3 || !strings.Contains(res.stdout, "when pve5 is back")) {
			t.Fatalf("want exit code 0, or 3 for the host that is off\n%s", res)
		}
		typed++
	}

	l.up()
	if binary := l.read("files/k3s"); !strings.Contains(binary, "v1.35.1") {
		t.Errorf("up took the upgrade back: %s", binary)
	}
	if typed < 10 {
		t.Errorf("only %d commands were found", typed)
	}
}

// Every other command of the README, the reference and the help is typed in a lab. One that changes VMs runs up to its question,
// so that it does not spoil the next. The test of the guide carries its commands out.
func TestManualCommandsWork(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{hosts: 4, more: realNodeGrace})

	l.stage("the Proxmox API has another certificate, or is down", worksWithoutTheProxmoxAPI)
	l.stage("the README and the reference", referenceCommandsWork)
}

func referenceCommandsWork(l *lab) {
	t := l.t
	r := newReader(l)
	r.prepareExamples()

	// What the examples name, and what it is in this lab.
	here := strings.NewReplacer(
		"192.0.2.", l.net+".", "noble", "lab", "/media/usb", ".config/homelab", "/usb/", ".config/homelab/", "--port 8480", "--port 0", " 17", " 1", " --yes", "",
		"revoke ID", "revoke $(session)", "7zq2mfx4kd3a", "$(session)", "ntfy-1a2b3c4d5e6f", "$(notifyid)", "1a2b3c4d5e6f", "$(token)", "3f2a9c41d07e", "$(serial)",
		"--name before-cleanup", "--name another", "token create pve4", "token create pve9", "token create pve1", "token create pve8",
		"trial.yaml", "homelab.yaml", "--spec trial", "--spec homelab",
		"undo k3s-4", "undo web", "hlctl guests adopt media", "hlctl import 117 --write; hlctl guests adopt nas -f homelab.yaml",
		"hlctl init ", "cd $(mktemp -d -p .); echo NODE_1=pve1 >.env; HOME=$PWD hlctl init ",
	)

	addsOurReceiver := "notify add ${1}'http://added@" + l.notificationReceiver() + "'"

	commands := manualCommands(t)
	for _, line := range commands {
		res := r.sh(addsURL.ReplaceAllString(here.Replace(line), addsOurReceiver))
		t.Logf("%.1f s: %s", res.took.Seconds(), line)
		if res.exit != 0 && !confirmation.MatchString(res.stderr) && (res.exit != 2 || !strings.HasPrefix(line, "hlctl plan")) {
			t.Errorf("%s: want success or a request for confirmation\n%s", line, res)
		}
		if strings.HasPrefix(line, "hlctl pause") {
			r.must("hlctl resume")
		}
		mustWrite(t, r.dir+"/homelab.yaml", l.read("reader/applied.yaml"))
	}

	t.Logf("%d commands", len(commands))
	if len(commands) == 0 {
		t.Error("no command was found")
	}
}

// manualCommands returns the commands to type, each once. Those that add certificates come late, because a new root
// would wait for their users. Those that take certificates away come last.
func manualCommands(t *testing.T) []string {
	t.Helper()
	pages, err := filepath.Glob("../../docs/reference/*.md")
	if err != nil {
		t.Fatal(err)
	}

	var first, late, last []string
	for _, page := range append(pages, "../../README.md") {
		lines := codeOf(t, page)
		if filepath.Base(page) == "commands.md" {
			lines = examplesInHelp(t)
		}
		for _, line := range lines {
			other := slices.IndexFunc(notTyped, func(n struct{ command, by string }) bool { return regexp.MustCompile(n.command).MatchString(line) })
			switch {
			case !ours.MatchString(line), slices.Contains(slices.Concat(first, late, last), line):
			case other >= 0:
				t.Logf("left to %s: %s", notTyped[other].by, line)
			case addsAccess.MatchString(line):
				late = append(late, line)
			case strings.Contains(line, "trust revoke"):
				last = append(last, line)
			default:
				first = append(first, line)
			}
		}
	}
	return slices.Concat(first, late, last)
}

// notificationReceiver starts a server that accepts every message, and returns its URL after ntfy://.
func (l *lab) notificationReceiver() string {
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }))
	l.t.Cleanup(receiver.Close)
	return receiver.Listener.Addr().String() + "/topic?scheme=http"
}

// prepareExamples gives the lab what the examples speak of.
func (r *reader) prepareExamples() {
	l := r.l
	l.configure("controller", "controller-1", fmt.Sprintf("web: {address: '%s.201:8480'}\nnotify: {urls: ['ntfy://%s']}", l.net, l.notificationReceiver()))
	l.awaitOnline(l.hostNames()...)
	spec := l.writeEditedSpec(l.spec, func(d doc) {
		for _, name := range []string{"k3s-5", "media", "backup", "web"} {
			at(d, "guests")[name] = doc{"host": "pve2", "networks": []string{"lan"}, "memory": "1GiB"}
		}
		delete(at(d, "images", "lab"), "sha256")
	})
	l.mustApply(spec, 0)
	l.qm("pve2", "create", "117", "--name", "nas", "--scsi0", "local:4", "--net0", "virtio,bridge=vmbr0")
	spec = l.writeEditedSpec(spec, func(d doc) { delete(at(d, "guests"), "k3s-5") })
	r.must(`cp ` + spec + ` applied.yaml; cp applied.yaml homelab.yaml; echo uptime >script.sh
hlctl apply -f homelab.yaml --yes; hlctl k3s snapshot --name before-cleanup --yes; hlctl guests recreate web --yes --destroy web
value() { printf '#!/bin/sh\nhlctl %s -o json | sed -n "s/.*\\"%s\\": \\"\\(.*\\)\\".*/\\1/p" | tail -1\n' "$2" "$3" >path/$1; chmod +x path/$1; }
value session 'dashboard --invite viewer' id; value token 'token create pve7' id; value serial trust serial; value notifyid 'notify ls' id`)
}
