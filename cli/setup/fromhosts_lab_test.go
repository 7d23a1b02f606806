package setup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/remote/remotetest"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/lab/pve/node"
)

// labHost is a host of the lab behind an SSH server. The lab simulates Proxmox's programs, and runCommand fakes the others.
type labHost struct {
	t   *testing.T
	pve *pve.Host
	ssh *remotetest.Server
	// addresses are those of vmbr0.
	addresses []string

	mu  sync.Mutex
	ran [][]string
}

func startLabHost(t *testing.T, dir, name, cluster, address string) *labHost {
	t.Helper()
	err := pve.NewHost(node.Config{
		Name: name, LabDir: dir, Address: address, Cluster: cluster, MemoryBytes: 16 << 30, CPUs: 8,
		Bridges: []node.BridgeConfig{{Name: "vmbr0", Ports: []string{"eno1"}, VLANAware: true, CIDR: address + "/24", Gateway: "192.0.2.1"}},
		Storages: []node.StorageConfig{
			{Name: "local", Type: "dir", Path: "/var/lib/vz", TotalBytes: 100 << 30},
			{Name: "local-zfs", Type: "zfspool", Pool: "rpool/data", TotalBytes: 200 << 30},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	h := &labHost{t: t, ssh: remotetest.Start(t), addresses: []string{address}}
	if h.pve, err = pve.Open(filepath.Join(dir, "hosts", name)); err != nil {
		t.Fatal(err)
	}
	h.ssh.Run = h.runCommand
	return h
}

func (h *labHost) runCommand(c remotetest.Command) int {
	h.mu.Lock()
	h.ran = append(h.ran, c.Argv)
	h.mu.Unlock()

	switch c.Argv[0] {
	case "cat":
		for _, name := range c.Argv[1:] {
			data, err := os.ReadFile(filepath.Join(h.pve.Path(), name))
			if err != nil {
				fmt.Fprintf(c.Stderr, "cat: %s: No such file or directory\n", name)
				return 1
			}
			_, _ = c.Stdout.Write(data)
		}
		return 0
	case "ip":
		var infos []map[string]any
		for _, a := range h.addresses {
			infos = append(infos, map[string]any{"family": "inet", "local": a, "prefixlen": 24, "scope": "global"})
		}
		_ = json.NewEncoder(c.Stdout).Encode(map[string]any{
			"ip -j addr":               []any{map[string]any{"ifname": "vmbr0", "addr_info": infos}},
			"ip -j route show default": []any{map[string]any{"dst": "default", "gateway": "192.0.2.1", "dev": "vmbr0"}},
			"ip -j neigh":              []any{},
		}[strings.Join(c.Argv, " ")])
		return 0
	}
	return h.pve.Run(h.t.Context(), c.Argv, c.Stdin, c.Stdout, c.Stderr)
}

func (h *labHost) qm(args ...string) {
	h.t.Helper()
	var errs bytes.Buffer
	if code := h.pve.Run(h.t.Context(), append([]string{"qm"}, args...), strings.NewReader(""), io.Discard, &errs); code != 0 {
		h.t.Fatalf("qm %v: %d %s", args, code, &errs)
	}
}

func (h *labHost) target() string { return "root@" + h.ssh.Address() }

// labFiles returns the contents of all files of the lab, except the files that read-only programs write too.
func labFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || strings.HasSuffix(path, ".jsonl") || strings.HasSuffix(path, ".lock") || strings.HasSuffix(path, "/.rrd") {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		if info.Size() > 1<<20 { // an empty disk
			all[path] = fmt.Sprint(info.Size(), info.ModTime())
			return nil
		}
		data, err := os.ReadFile(path)
		all[path] = string(data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// newInitRigWithHosts returns an initRig and a cluster of three hosts, of which the tests name two.
func newInitRigWithHosts(t *testing.T) (f *initRig, hosts []*labHost, dir, identity string) {
	dir = t.TempDir()
	for i, name := range []string{"pve1", "pve2", "pve3"} {
		hosts = append(hosts, startLabHost(t, dir, name, "lab", fmt.Sprintf("192.0.2.1%d", i+1)))
	}
	hosts[0].qm("create", "201", "--name", "k3s-1", "--cores", "2", "--memory", "4096", "--scsi0", "local-zfs:8", "--net0", "virtio=BC:24:11:00:00:01,bridge=vmbr0",
		"--ipconfig0", "ip=192.0.2.101/24,gw=192.0.2.1", "--onboot", "1")
	hosts[1].qm("create", "9000", "--name", "noble", "--memory", "512", "--scsi0", "local-zfs:3")
	hosts[1].qm("template", "9000")
	identity = hosts[0].ssh.NewIdentityFile(t, "")
	for _, h := range hosts[1:] {
		h.ssh.Authorized = hosts[0].ssh.Authorized
	}
	f = newInitRig(t)
	t.Setenv("HOME", f.dir)
	return f, hosts, dir, identity
}

func initFrom(identity string, hosts ...*labHost) []string {
	var targets []string
	args := []string{"init", "home", "--controller", "pve1@192.0.2.11", "--identity", identity, "--ssh-config", "none"}
	for _, h := range hosts {
		targets = append(targets, h.target())
		args = append(args, "--host-key", ssh.FingerprintSHA256(h.ssh.HostKey()))
	}
	return append(args, "--from-hosts", strings.Join(targets, ","))
}

func TestInitFromHosts(t *testing.T) {
	f, hosts, dir, identity := newInitRigWithHosts(t)
	before := labFiles(t, dir)

	got := f.run("", initFrom(identity, hosts[1], hosts[0])...)
	next := "hlctl hosts add " + hosts[0].target() + " " + hosts[1].target() + "\n"
	clitest.Succeeds(t, got, "pve1", "Proxmox VE 9.2.11, 1 VM, 0 containers", "pve2", next)

	text := f.files()["homelab.yaml"]
	parsed, faults := spec.Parse("homelab.yaml", []byte(text))
	if len(faults) > 0 {
		t.Fatalf("want a valid Spec, got %v\n%s", faults, text)
	}
	if lan := parsed.Networks["lan"]; lan == nil || lan.Subnet.IsValid() {
		t.Errorf("want the network lan without a subnet in:\n%s", text)
	}
	if parsed.Open == nil || !parsed.Open.AllHosts {
		t.Fatalf("want a Spec with all hosts, got:\n%s", text)
	}
	if len(parsed.Open.Ranges) > 0 {
		t.Errorf("want no guessed range in:\n%s", text)
	}
	for _, want := range []string{
		"protect: [9000]",
		"# pve3 is in the same Proxmox cluster as pve2, and was not read; to read it too: --from-hosts root@192.0.2.13",
	} {
		clitest.Contains(t, text, want)
	}

	if !maps.Equal(before, labFiles(t, dir)) {
		t.Error("something was changed on the hosts")
	}
	for _, h := range hosts {
		for _, argv := range h.ran {
			if line := strings.Join(argv, " "); !strings.HasPrefix(line, "pvesh get ") && !strings.HasPrefix(line, "cat /etc/pve/") && !strings.HasPrefix(line, "ip -j ") {
				t.Errorf("%s was run", line)
			}
		}
		h.ran = nil
	}

	// On a second run the Spec exists, so no host is read. For another output file, the hosts are read again.
	clitest.Succeeds(t, f.run("", initFrom(identity, hosts[:2]...)...), "no host was read")
	if len(hosts[0].ran) > 0 {
		t.Errorf("ran %q, want nothing", hosts[0].ran)
	}

	got = f.run("", append(initFrom(identity, hosts[:2]...), "--out", "second.yaml", "-o", "json")...)
	clitest.Succeeds(t, got, `"name": "pve2"`)
	if f.files()["second.yaml"] == "" {
		t.Error("second.yaml is missing or empty, want a Spec")
	}
}

func TestInitCreatesNothingIfAHostCannotBeRead(t *testing.T) {
	f, hosts, _, identity := newInitRigWithHosts(t)
	nothing := f.files()
	strange := remotetest.Start(t)
	strange.Authorized = hosts[0].ssh.Authorized
	debian := &labHost{t: t, ssh: strange}
	off := &labHost{t: t, ssh: remotetest.Start(t)}
	off.ssh.Stop()

	for _, c := range []struct {
		what string
		args func() []string
		says string
	}{
		{"no Proxmox", func() []string { return initFrom(identity, hosts[0], debian) }, debian.target() + ": not a Proxmox VE host"},
		{"off", func() []string { return initFrom(identity, hosts[0], off) }, off.target() + ": ssh to"},
		{"two are wrong", func() []string { return initFrom(identity, debian, off) }, off.target()},
		{"named twice", func() []string { return initFrom(identity, hosts[0], hosts[0]) }, "twice"},
		{"no host's name", func() []string { return append(initFrom(identity), "--from-hosts", "root@a;reboot") }, "is not root@HOST"},
		{"keys and hosts", func() []string { return append(initFrom(identity, hosts[0]), "--host-key", "SHA256:x") }, "give one for each"},
		{"the same by two addresses", func() []string {
			twin := remotetest.Start(t)
			twin.Authorized = strange.Authorized
			twin.Run = hosts[0].runCommand
			return initFrom(identity, hosts[0], &labHost{t: t, ssh: twin})
		}, "is the same host as"},
		{"two of one name", func() []string {
			clone := startLabHost(t, t.TempDir(), "pve1", "", "192.0.2.99")
			clone.ssh.Authorized = strange.Authorized
			return initFrom(identity, hosts[0], clone)
		}, "each host needs its own name"},
		{"pmxcfs is down", func() []string {
			if err := hosts[1].pve.UnmountPmxcfs(); err != nil {
				t.Fatal(err)
			}
			return initFrom(identity, hosts[0], hosts[1])
		}, "systemctl status pve-cluster"},
		{"what it says is no JSON", func() []string {
			strange.Run = func(c remotetest.Command) int { fmt.Fprint(c.Stdout, "\x1b[2J<html>"); return 0 }
			return initFrom(identity, debian)
		}, "not the expected JSON"},
		{"it says no end", func() []string {
			strange.Run = func(c remotetest.Command) int {
				_, _ = c.Stdout.Write(bytes.Repeat([]byte(" "), 5<<20))
				return 0
			}
			return initFrom(identity, debian)
		}, "its output is larger than"},
	} {
		got := f.run("", c.args()...)
		clitest.Fails(t, got, c.says)
		clitest.Lacks(t, got.Err, "\x1b")

		made := f.files()
		delete(made, ".ssh/known_hosts") // an accepted host key is stored
		if !slices.Equal(slices.Sorted(maps.Keys(made)), slices.Sorted(maps.Keys(nothing))) {
			t.Errorf("%s: there is %q", c.what, slices.Sorted(maps.Keys(made)))
		}
	}
}
