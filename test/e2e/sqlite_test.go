//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// printedCommands returns the commands with sudo as a person would copy them from the screen.
func printedCommands(r result) string {
	return strings.Join(regexp.MustCompile(`sudo .*`).FindAllString(r.stdout, -1), "\n")
}

// sqliteServerByHand creates VM 201 without homelab, and installs a default server with the unit k3s-main.
func sqliteServerByHand(l *lab) {
	if _, err := exec.LookPath("ssh"); err != nil {
		lacks(l.t, "ssh")
	}
	home := l.host("pve1", "root")
	if err := os.MkdirAll(home, 0o755); err != nil {
		l.t.Fatal(err)
	}
	for _, file := range []string{"pki/id_ed25519.pub", "files/lab.img"} {
		if err := os.Link(l.path(file), filepath.Join(home, filepath.Base(file))); err != nil {
			l.t.Fatal(err)
		}
	}

	l.qm("pve1", strings.Fields(fmt.Sprintf(`create 201 --name main --memory 2048 --cores 2 --cpu host --agent 1 --onboot 1
		--scsi0 local:0,import-from=/root/lab.img --ide2 local:cloudinit --boot order=scsi0 --net0 virtio,bridge=vmbr0
		--ipconfig0 ip=%s.31/24,gw=%[1]s.254 --ciuser ubuntu --sshkeys /root/id_ed25519.pub`, l.net))...)
	l.qm("pve1", "resize", "201", "scsi0", "8G")
	l.qm("pve1", "start", "201")

	script, err := os.ReadFile(l.path("files/install.sh"))
	if err != nil {
		l.t.Fatal(err)
	}
	l.eventually(time.Minute, "k3s is installed by hand", func() (bool, string) {
		ssh := exec.CommandContext(l.t.Context(), "ssh", "-F", l.path("hlctl.ssh_config"), "-o", "StrictHostKeyChecking=no",
			"-o", "UserKnownHostsFile=/dev/null", "-o", "BatchMode=yes", "ubuntu@"+l.net+".31",
			"sudo sh -ec 'apt-get update; apt-get install -y qemu-guest-agent; systemctl start qemu-guest-agent' && sudo INSTALL_K3S_NAME=main sh -s - server")
		ssh.Stdin = strings.NewReader(string(script))
		out, err := ssh.CombinedOutput()
		return err == nil, string(out)
	})
}

func TestAnSQLiteServerIsMaintainedAndThenConverted(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 1})
	sqliteServerByHand(l)
	spec := l.edited(l.spec, func(d doc) {
		clear(d)
		d["apiVersion"] = "homelab/v1"
		d["name"] = "homelab"
		d["networks"] = doc{"lan": doc{"range": l.net + ".60-" + l.net + ".69"}}
		d["defaults"] = doc{"memory": "2G", "disk": "8G", "timeouts": doc{"join": "1m", "soak": "1s"}}
		d["guests"] = doc{
			"main":   doc{"host": "pve1", "vmid": 201, "networks": []any{doc{"network": "lan", "ip": l.net + ".31/24"}}, "k3s": doc{"role": "server"}},
			"worker": doc{"k3s": doc{"role": "agent"}},
		}
	})
	l.mustDo(0, "guests", "adopt", "main", "-f", spec)
	l.mustApply(spec, 0)
	l.inGuest("main", "k3s kubectl create configmap precious")

	l.mustDo(0, "guests", "recreate", "worker", "--destroy", "worker")
	l.fault("updates", "main", "kernel")
	l.mustDo(0, "update", "main")
	l.mustDo(0, "hosts", "reboot", "pve1")
	l.mustBeHealthy("main", "worker")
	if r := l.hlctl("status"); r.exit != 0 || !strings.Contains(r.stdout, "1 server (SQLite)") || strings.Contains(r.stdout, "snapshot") {
		t.Errorf("want a status that names SQLite and no problem, got %s", r)
	}

	two := l.edited(spec, func(d doc) { at(d, "guests")["second"] = doc{"k3s": doc{"role": "server"}} })
	if r := l.hlctl("apply", "-f", two, "--yes"); !strings.Contains(r.stdout, "SQLite") || strings.Contains(l.qm("pve1", "list"), "second") {
		t.Fatalf("want a refusal before the second server's VM is created, got %s", r)
	}

	// The commands cope with the etcd data of an earlier attempt, and with being typed twice.
	commands := printedCommands(l.hlctl("plan", "-f", two))
	l.inGuest("main", "mkdir -p /var/lib/rancher/k3s/server/db/etcd/member/wal\n"+commands+"\n"+commands)
	l.inGuest("main", "k3s kubectl get configmaps -o name | grep precious && ls -d /var/lib/rancher/k3s/server/db-*/state.db-wal")
	l.mustApply(two, 0)
	l.mustDo(0, "k3s", "snapshot")
	if r := l.hlctl("k3s", "status"); !strings.Contains(r.stdout, "2 voters, 2 healthy") {
		t.Errorf("want two healthy etcd members, got %s", r)
	}
}
