//go:build e2e

package e2e

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/test/expect"
)

// selftestRows are the titles of the rows on one host, in their order.
var selftestRows = []string{
	"disks on pve1", "create, and join", "second run", "upgrade", "new node", "stuck VM", "pod network", "restore", "a server is replaced", "clean up",
}

var selftestRow = regexp.MustCompile(`^(\S.*?) +(passed|failed|skipped) `)

// selftest runs hlctl selftest, which is frozen after each row while ended is called. If that returns false, hlctl is killed.
func (l *lab) selftest(ended func(row, state string) bool, args ...string) (exit int, output string) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 5*hangTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(bin, "hlctl"), append([]string{"--config", l.config, "selftest", "--yes"}, args...)...)
	var stdout, stderr bytes.Buffer
	cmd.Stderr = &stderr
	cmd.Dir = l.dir // for the bundle

	pipe, err := cmd.StdoutPipe()
	expect.NoError(l.t, "StdoutPipe", err)
	startTied(l.t, cmd)

	for lines := bufio.NewScanner(pipe); lines.Scan(); {
		fmt.Fprintln(&stdout, lines.Text())
		if row := selftestRow.FindStringSubmatch(lines.Text()); row != nil {
			_ = cmd.Process.Signal(syscall.SIGSTOP)
			if !ended(row[1], row[2]) {
				_ = cmd.Process.Signal(syscall.SIGCONT)
				time.Sleep(time.Second) // into the next row's work
				_ = cmd.Process.Kill()
			}
			_ = cmd.Process.Signal(syscall.SIGCONT)
		}
	}

	_ = cmd.Wait()
	return cmd.ProcessState.ExitCode(), stdout.String() + stderr.String()
}

// fromTheInternet lets a Spec get any release of k3s, and addresses from a range.
func (l *lab) fromTheInternet(d doc) {
	delete(at(d, "k3s"), "source")
	at(d, "networks", "lan")["range"] = l.net + ".20-" + l.net + ".49"
}

// listResources lists the VMs, volumes, snippets and etcd snapshots on some hosts.
func (l *lab) listResources(hosts ...string) (all []string) {
	for _, host := range hosts {
		for _, pattern := range []string{l.path("pmxcfs", "nodes", host, "qemu-server", "*"), l.host(host, "root", "var", "lib", "vz", "snippets", "*")} {
			files, _ := filepath.Glob(pattern)
			all = append(all, files...)
		}
		all = append(all, l.volumes(host)...)
	}
	for _, s := range decode[struct{ Snapshots []struct{ Name string } }](l, 0, l.hlctl("k3s", "snapshot", "ls", "-o", "json")).Snapshots {
		all = append(all, s.Name)
	}
	return all
}

func (l *lab) mustHaveAsBefore(before []string, hosts ...string) {
	l.t.Helper()
	if diff := cmp.Diff(before, l.listResources(hosts...)); diff != "" {
		l.t.Errorf("-before +after the selftest:\n%s", diff)
	}
	l.eventually("status forgets the selftest", func() (bool, string) {
		r := l.hlctl("status")
		return !strings.Contains(r.stdout, "selftest"), r.String()
	})
}

// No Spec has been applied yet, and the user's file has what the test must not take.
func TestSelftestWorksOnANewHostWith4GiBToSpare(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{hosts: 1})
	l.runTimeout = 5 * hangTimeout
	spec := l.withShortTimeouts(l.spec, l.fromTheInternet, func(d doc) {
		at(d, "hosts", "pve1")["reserve"] = doc{"memory": "12GiB"}
		at(d, "defaults")["cloudInit"] = doc{"runcmd": []string{"false"}}
		at(d, "guests", "k3s-1")["pci"] = []string{"0000:99:00.0"}
		at(d, "guests", "k3s-1")["dataDisks"] = []doc{{"size": "32G", "mount": "/var/lib/rancher/k3s/storage"}}
		at(d, "k3s")["endpoint"] = doc{"vip": l.net + ".1"}
	})

	before := l.listResources("pve1")
	report := filepath.Join(t.TempDir(), "report.md")
	l.mustSay(l.hlctl("selftest", "-f", spec), 1, "pve1 3 4 GiB 27 GiB on local", "v1.34.3+k3s1, then v1.35.0+k3s1", "confirm with --yes")
	l.mustSay(l.hlctl("selftest", "-f", spec, "pve9"), 1, "there is no host pve9")
	l.mustSay(l.hlctl("selftest", "-f", spec, "--to", "v1.34"), 1, "is not newer than your v1.35.0+k3s1")
	l.mustSay(l.hlctl("selftest", "-f", spec, "--to", "v1.36"), 1, "v1.35.0+k3s1, then v1.36.")

	got := decode[struct {
		Rows    []struct{ Check, State, Text string }
		Passed  int
		Skipped int
	}](l, 3, l.hlctl("selftest", "-f", spec, "--yes", "-o", "json", "--report", report))
	for _, row := range got.Rows {
		if tooSmall := row.Check == "replace-server"; tooSmall != (row.State != "passed") || tooSmall != strings.Contains(row.Text, "do not fit") {
			t.Errorf("row = %+v, want only replace-server skipped, because its guests do not fit", row)
		}
	}
	expect.Contains(t, fmt.Sprint(got.Rows), "rejoined; a file in a claim survived", "is gone; a file in a claim survived", "guests resolve public names; the QEMU guest agent is installed")
	images, _ := filepath.Glob(l.host("pve1", "var/lib/vz/template/homelab/*"))
	expect.Equal(t, "the image of the file's Spec is left", len(images) > 0, true)

	text, err := os.ReadFile(report)
	expect.Equal(t, "passed rows", got.Passed, 9)
	expect.Equal(t, "skipped rows", got.Skipped, 1)
	if !bytes.Contains(text, []byte("stuck VM")) {
		t.Errorf("the report lacks the row of the stuck VM: %s, %v", text, err)
	}
	l.mustHaveAsBefore(before, "pve1")
	l.mustSay(l.hlctl("status"), 0, "No Spec has been applied yet")
}

func TestSelftestRowsFailUnderTheirFaults(t *testing.T) {
	runInParallel(t)
	for _, c := range []struct {
		row   int
		fault []string
		says  string
	}{
		{0, []string{"qm-fail", "pve1", "disk move"}, "qm disk move"},
		{1, []string{"wan-down", "all"}, "network is unreachable"},
		{1, nil, "some work needs another apply: change settings of hl-selftest-server-1"},
		{3, []string{"wan-down", "all"}, "cannot fetch"},
		{4, []string{"qm-fail", "pve1", "create"}, "create hl-selftest-agent-2"},
		{5, []string{"qm-fail", "pve1", "start"}, "start hl-selftest-agent-1"},
		{6, []string{"path-mtu", "pve1", "1400"}, "MTU"},
		{7, []string{"k3s-silent", "hl-selftest-server-1"}, "hl-selftest-server-1"},
		{8, []string{"qm-fail", "pve1", "create"}, "create hl-selftest-server-"},
		{9, []string{"qm-fail", "pve1", "destroy"}, "to finish the cleanup: hlctl selftest"},
	} {
		if c.row > 0 && !sweepsAll() {
			break // a later row needs all rows before it
		}

		t.Run(selftestRows[c.row], func(t *testing.T) {
			runInParallel(t)
			l := newLab(t, options{hosts: 1})
			cause := func() { l.fault(c.fault[0], c.fault[1], c.fault[2:]...) }
			if c.row == 0 {
				cause()
			}

			var states []string
			var meddling sync.WaitGroup
			defer meddling.Wait()
			_, output := l.selftest(func(_, state string) bool {
				states = append(states, state)
				switch {
				case c.fault == nil && len(states) == 1:
					meddling.Go(func() { l.clearOnbootOf("hl-selftest-server-1") })
				case c.fault != nil && len(states) == c.row:
					cause()
				}
				return c.row == 0 || len(states) <= c.row || len(states) == len(selftestRows)
			}, "-f", l.withShortTimeouts(l.spec, l.fromTheInternet))

			want := append(slices.Repeat([]string{"passed"}, c.row), "failed")
			if len(states) <= c.row || !slices.Equal(states[:c.row+1], want) || !strings.Contains(inOneLine(output), c.says) {
				t.Errorf("states = %v, want %v and %q in the output", states, want, c.says)
			}
			if c.row == 0 {
				expect.Contains(t, inOneLine(output), "would fail in the same way", "not worth trying yet")
				expect.Contains(t, l.readBundle(regexp.MustCompile(`selftest-\S+gz`).FindString(output)), "output of qm disk move", "configuration of VM")
			}
			t.Log(output)
		})
	}
}

// clearOnbootOf changes a setting of a guest while it boots, so that its apply leaves work.
func (l *lab) clearOnbootOf(guest string) {
	running := regexp.MustCompile(`(\d+) +` + guest + ` +running`)
	for range 200 {
		if vm := running.FindStringSubmatch(l.qm("pve1", "list")); vm != nil {
			l.qm("pve1", "set", vm[1], "--onboot", "0")
			return
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func TestSelftestLeavesAClusterInUseAlone(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{hosts: 2})
	told := l.receiveNotifications("")
	l.spec = l.writeEditedSpec(l.spec, func(d doc) {
		l.fromTheInternet(d)
		d["heal"] = "auto"
		at(d, "defaults")["memory"] = "2GiB"
		at(d, "defaults", "timeouts")["unwellAfter"] = "10s"
	})
	l.awaitOnline("pve1", "pve2")
	l.mustApply(l.spec, 0)

	l.stage("a killed selftest is cleaned up by the next", func(l *lab) { killedSelftestIsCleanedUp(l, told) })
	l.stage("the pod network needs a fitting MTU", podNetworkNeedsAFittingMTU)
}

// Each run removes what the one before has left, and gets further. told returns the notifications so far.
func killedSelftestIsCleanedUp(l *lab, told func() []string) {
	t := l.t
	hosts := l.hostNames()
	l.mustDo(0, "k3s", "snapshot") // so that no scheduled one is due
	l.mustSay(l.hlctl("backup", "create"), 0)
	before := l.listResources(hosts...)
	calls := len(l.calls())
	messages := len(told())
	boots := l.countBoots()
	backups := l.hlctl("backup", "ls", "-o", "json").stdout
	stored := l.hlctl("spec", "-o", "json").stdout

	for _, last := range sample(selftestRows[:len(selftestRows)-1], 1) {
		exit, output := l.selftest(func(row, state string) bool {
			if state != "passed" {
				t.Errorf("%s has %s", row, state)
			}
			if row == last {
				l.mustSay(l.hlctl("selftest", "--yes"), 1, "another selftest is running")
			}
			return row != last
		}, "pve1")
		if exit != -1 {
			t.Fatalf("not killed after %s: exit %d\n%s", last, exit, output)
		}
		l.awaitStatus("A selftest has left its guests behind")
	}

	exit, output := l.selftest(func(string, string) bool { return true })
	t.Log(output)
	expect.Equal(t, "exit code", exit, 0)
	expect.Contains(t, output, "An earlier selftest has left")

	l.mustHaveAsBefore(before, hosts...)
	for _, c := range l.calls()[calls:] {
		if ofUser := slices.Contains(c.Argv, "201") || slices.Contains(c.Argv, "202"); ofUser {
			t.Errorf("a call for the user's cluster: %v", c.Argv)
		}
	}
	for _, name := range boots() {
		if !strings.HasPrefix(name, "hl-selftest-") {
			t.Errorf("%s has booted", name)
		}
	}

	expect.Equal(t, "backups", l.hlctl("backup", "ls", "-o", "json").stdout, backups)
	expect.Equal(t, "default Spec", l.hlctl("spec", "-o", "json").stdout, stored)
	if news := told()[messages:]; len(news) > 0 {
		t.Errorf("notifications: %q", news)
	}
	l.mustChangeNothing(l.spec)
}
