//go:build e2e

package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// printedCommands returns the commands with sudo as a person would copy them from the screen.
func printedCommands(r result) string {
	return strings.Join(regexp.MustCompile(`sudo .*`).FindAllString(r.stdout, -1), "\n")
}

func TestSQLiteServerIsMaintainedAndConverted(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 1})
	spec := l.adoptSQLiteServer()
	l.mustApply(spec, 0)
	l.inGuest("main", "k3s kubectl create configmap precious")

	l.mustDo(0, "guests", "recreate", "worker", "--destroy", "worker")
	l.fault("updates", "main", "kernel")
	l.mustDo(0, "update", "main")
	l.mustDo(0, "hosts", "reboot", "pve1")
	l.mustBeHealthy("main", "worker")
	r := l.hlctl("status")
	r.wantExit(t, 0)
	r.wantStdout(t, "1 server (SQLite)")
	expect.Absent(t, r.stdout, "snapshot")

	two := l.writeEditedSpec(spec, func(d doc) { at(d, "guests")["second"] = doc{"k3s": doc{"role": "server"}} })
	r = l.hlctl("apply", "-f", two, "--yes")
	r.wantStdout(t, "SQLite")
	if got := l.qm("pve1", "list"); strings.Contains(got, "second") {
		t.Fatalf("VMs on pve1 = %q, want it not to contain %q", got, "second")
	}

	l.undoFailedConversion(spec)

	// The commands cope with the etcd data of an earlier attempt, and with being typed twice.
	commands := printedCommands(l.hlctl("plan", "-f", two))
	l.inGuest("main", "mkdir -p /var/lib/rancher/k3s/server/db/etcd/member/wal\n"+commands+"\n"+commands)
	l.inGuest("main", "k3s kubectl get configmaps -o name | grep precious && ls -d /var/lib/rancher/k3s/server/db-*/state.db-wal")
	l.converge(two)
	l.mustDo(0, "k3s", "snapshot")
	if r := l.hlctl("k3s", "status"); !strings.Contains(r.stdout, "2 members, 2 healthy") {
		t.Errorf("want two healthy etcd members, got %s", r)
	}
}

// undoFailedConversion lets k3s run from an empty etcd beside its database, and types the commands that the plan prints.
func (l *lab) undoFailedConversion(spec string) {
	l.inGuest("main", `set -e; cd /var/lib/rancher/k3s/server; systemctl stop k3s-main
		mkdir -p /etc/rancher/k3s/config.yaml.d; echo cluster-init: true >/etc/rancher/k3s/config.yaml.d/zz-etcd.yaml
		mkdir -p db/etcd/member/wal; systemctl restart k3s-main`)
	expect.Contains(l.t, l.hlctl("doctor", "-o", "json").stdout, "conversion-failed")

	l.inGuest("main", printedCommands(l.hlctl("plan", "-f", spec)))
	l.inGuest("main", "k3s kubectl get configmaps -o name | grep precious")
	l.converge(spec)
}

// adoptSQLiteServer builds a server by hand, and adopts it as main. It returns a Spec that also has a worker.
func (l *lab) adoptSQLiteServer() string {
	l.t.Helper()
	l.k3sByHand("main", 1, "INSTALL_K3S_NAME=main sh -s - server")
	spec := l.writeEditedSpec(l.spec, func(d doc) {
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
	return spec
}

func TestSQLiteServerIsCopiedBeforeAnUpgrade(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 1})
	spec := l.writeEditedSpec(l.adoptSQLiteServer(), func(d doc) {
		delete(at(d, "guests"), "worker")
		d["k3s"] = doc{"version": nextK3sPatch}
	})

	l.mustDo(0, "apply", "-f", spec, "--take-over", "homelab")
	l.inGuest("main", "k3s --version | grep -F "+nextK3sPatch+" && ls /var/lib/rancher/k3s/server/db-v1.*/state.db-wal")
}
