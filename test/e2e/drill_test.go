//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/test/expect"
)

// disaster is one row of the drill.
type disaster struct {
	name string
	// hosts is the size of the Proxmox cluster. Zero means one standalone host.
	hosts int
	// hasMoreData gives the worker a disk that is excluded from backups, and adds the guest docker, which has no data disk.
	hasMoreData bool
	// strike causes the disaster, and does what a user of Proxmox would do without advice.
	strike func(*drill)
	// byHand carries out a step of a fix that has no command. Nil suits fixes whose words only explain.
	byHand func(*drill, fixDoc)
	// commands is the most hlctl commands that the way out may take, including each status that gives advice.
	commands int
}

// drill is the quick start's cluster on the day of a disaster.
type drill struct {
	*lab
	disaster
	nas   string   // the folder of the storage nas, which outlives the lab
	typed []string // the commands of hlctl so far
}

const (
	drillFolder = k3s.StorageDir + "/pvc-photos_apps_photos"
	dockerFile  = "/var/lib/vault"
)

// After each disaster, the test types only what hlctl prints. CI runs the first row.
func TestDisasterEndsWithThePrintedCommands(t *testing.T) {
	t.Parallel()
	rows := slices.Concat(losses, outages)
	if !sweepsAll() {
		rows = rows[:1]
	}

	for _, row := range rows {
		t.Run(row.name, func(t *testing.T) {
			runInParallel(t)
			d := newDrill(t, row)
			row.strike(d)
			d.followStatus()

			d.mustAnswer("worker-1", "cat "+drillFolder+"/data", "rows")
			d.mustSay(d.hlctl("exec", "server-1", "--", "k3s", "kubectl", "get", "pv", "-o", "json"), 0, "pvc-photos")
			d.mustSay(d.hlctl("plan", "-f", d.spec), 0)
			if row.hosts > 0 || slices.ContainsFunc(losses, func(loss disaster) bool { return loss.name == row.name }) {
				d.mustBeReadyForTheNextLoss()
			}
			t.Logf("%d commands of hlctl: %s", len(d.typed), strings.Join(d.typed, "; "))
			if len(d.typed) > row.commands {
				t.Errorf("the way out took %d commands, want at most %d", len(d.typed), row.commands)
			}
		})
	}
}

// newDrill builds the cluster with a file in a volume. Both VMs and etcd are backed up, and doctor is green.
func newDrill(t *testing.T, row disaster) *drill {
	t.Helper()
	l := newLab(t, options{hosts: max(row.hosts, 1), standalone: row.hosts == 0, more: append([]string{"--layout", "lvm"}, realNodeGrace...)})
	d := &drill{lab: l, disaster: row, nas: t.TempDir()}
	d.addNAS()

	guide, err := os.ReadFile("../../docs/guide/quick-start.md")
	expect.NoError(t, "ReadFile", err)
	_, text, _ := strings.Cut(string(guide), "# homelab.yaml\n")
	text, _, _ = strings.Cut(text, "```")
	d.spec = filepath.Join(t.TempDir(), "homelab.yaml")
	mustWrite(t, filepath.Join(filepath.Dir(d.spec), "hello.yaml"), "apiVersion: v1\nkind: Namespace\nmetadata: {name: hello}\n")
	text = strings.Replace(text, "\nk3s:\n", "\nk3s:\n  manifests: [hello.yaml]\n", 1)
	if row.hasMoreData {
		const role = "    k3s: {role: agent}\n"
		text = strings.Replace(text, role, "      - {size: 8GiB, mount: /srv/media, backup: exclude}\n"+role, 1)
		text += "  docker: {memory: 1GiB, vmid: 210, networks: [{network: lan, ip: 192.0.2.30/24}]}\n"
	}
	text = withDefaults(text, fmt.Sprintf("sshKeys: [%q]", strings.TrimSpace(d.read("pki/id_ed25519.pub"))), "timeouts: {soak: 1s}")
	mustWrite(t, d.spec, strings.ReplaceAll(text, "192.0.2", d.net))

	d.mustApply(d.spec, 0)
	if row.hasMoreData {
		d.mustAnswer("docker", "echo secrets | tee "+dockerFile, "secrets")
		d.mustAnswer("worker-1", "echo film | tee /srv/media/film", "film")
	}
	d.addVolume("server-1", "worker-1", "photos", drillFolder)
	d.mustDo(0, "k3s", "snapshot", "--name", "night")
	d.backUpVMs()
	d.mustSay(d.hlctl("doctor"), 0)
	return d
}

// mustBeReadyForTheNextLoss checks that a node can join the cluster, and that a new backup releases the archives of a restore.
func (d *drill) mustBeReadyForTheNextLoss() {
	d.t.Helper()
	d.mustDo(0, "guests", "recreate", "worker-1")
	d.mustAnswer("worker-1", "cat "+drillFolder+"/data", "rows")

	d.backUpVMs()
	d.mustSay(d.hlctl("backup", "create"), 0)
}

// backUpVMs backs up all VMs, until the volume counts as backed up.
func (d *drill) backUpVMs() {
	d.t.Helper()
	d.eventually("the volume is backed up", func() (bool, string) {
		d.hlctl("volumes")
		for _, g := range d.guests() {
			d.typeOnHost(g.Host, fmt.Sprintf("vzdump %d --storage nas", *g.VMID))
		}
		r := d.hlctl("volumes", "-o", "json")
		return strings.Contains(r.stdout, "backed-up"), r.String()
	})
}

func (d *drill) protectedArchives() []string {
	paths, _ := filepath.Glob(d.nas + "/dump/*.protected") // the pattern is valid
	return paths
}

// addNAS adds the storage for backups in Proxmox.
func (d *drill) addNAS() {
	d.t.Helper()
	for _, host := range d.hostNames() {
		expect.NoError(d.t, "MkdirAll", os.MkdirAll(d.host(host, "mnt/pve"), 0o755))
		expect.NoError(d.t, "Symlink", os.Symlink(d.nas, d.host(host, "mnt/pve/nas")))
	}

	const config = "hosts/pve1/root/etc/pve/storage.cfg"
	nas := "\nnfs: nas\n\tserver " + d.net + ".9\n\texport /nas\n\tpath /mnt/pve/nas\n\tcontent backup\n"
	mustWrite(d.t, d.path(config), d.read(config)+nas)
}

// typeOnHost runs a line in the root shell of a host.
func (d *drill) typeOnHost(host, line string) {
	d.t.Helper()
	address := d.net + "." + strings.TrimPrefix(host, "pve")
	out, err := inOwnSession(exec.Command("ssh", "-n", "-F", d.path("hosts.ssh_config"), "root@"+address, line)).CombinedOutput()
	if err != nil {
		d.t.Fatalf("on %s: %s: %v\n%s", host, line, err, out)
	}
}

// typeCommand runs a command of hlctl, answers its questions, and wants it to succeed.
func (d *drill) typeCommand(args ...string) result {
	d.t.Helper()
	d.typed = append(d.typed, strings.Join(args, " "))

	fix := fixDoc{Args: args}
	args = slices.Clone(args)
	if i := slices.Index(args, "SNAPSHOT"); i >= 0 {
		args[i] = "night"
	}
	if i := slices.Index(args, "homelab.yaml"); i >= 0 {
		args[i] = d.spec
	}
	if fix.runsPlan() {
		args = append(args, "--yes")
	}
	if strings.HasPrefix(fix.command(), string(remediation.Restore)) {
		args = append(args, "--confirm", "home")
	}

	r := d.hlctl(args...)
	if strings.Contains(strings.Join(strings.Fields(r.stdout), " "), "minute: hlctl apply") { // a Node stays Ready for a while after its server has started
		d.eventually("the lost node is not Ready", func() (bool, string) {
			r = d.hlctl(args...)
			return r.exit == 0, r.String()
		})
	}
	if _, name, asks := strings.Cut(r.stderr, "is destroyed; add --destroy "); asks { // a terminal asks for the name
		r = d.hlctl(append(args, "--destroy", strings.TrimSpace(name))...)
	}
	d.t.Log(r)
	return d.mustSay(r, 0)
}

// maxCommands is how many fixes may be needed to bring the cluster back.
const maxCommands = 5

// statusDoc is what a drill reads of hlctl status.
type statusDoc struct {
	Run      int
	Problems []problemDoc
}

// isInProgress reports whether a run is in progress, or a goal will continue by itself.
func (s statusDoc) isInProgress() bool {
	return s.Run != 0 || slices.ContainsFunc(s.Problems, func(p problemDoc) bool {
		return strings.HasPrefix(p.ID, "goal-interrupted") && slices.Contains(p.WaysOut[0].Args, "follow")
	})
}

// followStatus follows the first fix of each problem that needs a person, until all guests are healthy.
func (d *drill) followStatus() {
	d.t.Helper()
	d.eventually("the cluster is back", func() (bool, string) {
		status := decode[statusDoc](d.lab, 0, d.hlctl("status", "-o", "json"))
		guests := d.guests()
		if guests["server-1"].Health == "healthy" && guests["worker-1"].Health == "healthy" {
			return true, ""
		}

		var fixes []fixDoc
		for _, p := range status.Problems {
			if p.needsPerson() && len(p.WaysOut) > 0 && p.WaysOut[0].leadsToChange() {
				fixes = append(fixes, p.WaysOut[0])
			}
		}
		if len(fixes) > 0 && !status.isInProgress() {
			d.typeCommand("status")
			d.followFixes(fixes)
		}
		return false, fmt.Sprintf("%+v", status.Problems)
	})
}

// leadsToChange reports whether a fix asks for more than to wait or to read.
func (w fixDoc) leadsToChange() bool {
	return w.Kind != "wait" && (w.isMutating() || w.Next != nil || strings.HasPrefix(w.Shell, "qm "))
}

// followFixes does the work in Proxmox for all fixes, and then types the commands of hlctl in the first.
func (d *drill) followFixes(fixes []fixDoc) {
	d.t.Helper()
	if len(d.typed) > max(maxCommands, d.commands) {
		d.t.Fatalf("the printed commands do not end: %q", d.typed)
	}

	done := map[string]bool{}
	var commands [][]string
	for i, fix := range fixes {
		for step := &fix; step != nil; step = step.Next {
			switch {
			case step.command() == string(remediation.Status): // the next round types it
			case step.Kind == "command" && i == 0:
				commands = append(commands, step.Args)
			case step.Kind == "command", done[step.Shell+step.Purpose]:
			case strings.Contains(step.Shell, "qmrestore"):
				d.t.Fatalf("a fix asks for %q, although apply restores VMs", step.Shell)
			case step.Kind == "shell":
				d.typeOnHost(step.Host, step.Shell)
			case d.byHand != nil:
				d.byHand(d, *step)
			}
			done[step.Shell+step.Purpose] = true
		}
	}

	for _, args := range commands {
		d.typeCommand(args...)
	}
}

// saveSSHAccess returns a function that runs a line in a guest with OpenSSH, which remembers the host keys.
func (d *drill) saveSSHAccess() func(guest, line string) (ok bool, output string) {
	home := d.t.TempDir()
	expect.NoError(d.t, "WriteFile", os.WriteFile(home+"/key", []byte(d.read("pki/id_ed25519")), 0o600))
	addresses := map[string]string{"server-1": d.net + ".20", "worker-1": d.net + ".21"}
	user := strings.TrimSpace(d.shellOutput("worker-1", "ls /home"))

	return func(guest, line string) (bool, string) {
		ssh := exec.Command("ssh", "-n", "-F", d.path("hlctl.ssh_config"), "-i", home+"/key", "-o", "BatchMode=yes", "-o", "LogLevel=ERROR",
			"-o", "StrictHostKeyChecking=accept-new", "-o", "UserKnownHostsFile="+home+"/known", user+"@"+addresses[guest], line)
		out, err := inOwnSession(ssh).CombinedOutput()
		return err == nil, string(out)
	}
}

// addDamagedArchive backs up a VM once more, flips a bit in the checksum of that archive, and returns its file.
func (d *drill) addDamagedArchive(vmid int) string {
	d.t.Helper()
	d.typeOnHost("pve1", fmt.Sprintf("vzdump %d --storage nas --compress zstd", vmid))
	files, _ := filepath.Glob(fmt.Sprintf("%s/dump/vzdump-qemu-%d-*.vma.zst", d.nas, vmid)) // the pattern is valid
	newest := slices.Max(files)

	content, err := os.ReadFile(newest)
	expect.NoError(d.t, "ReadFile", err)
	content[len(content)-1] ^= 1
	mustWrite(d.t, newest, string(content))
	return newest
}
