package proxmox_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/driver/drivertest"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestLockIsStaleOnlyWithoutATask(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	h.qm("set", "201", "--lock", "backup")
	shut, err := h.pve.OpenConsole(201)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = shut() }()

	const active = "var/log/pve/tasks/active"
	console := h.read(active)
	for task, want := range map[string]bool{"vncproxy:201:": true, "vzdump:202:": true, "vzdump:201:": false, "vzdump::": false} {
		h.write(active, strings.Replace(console, "vncproxy:201:", task, 1))
		if got := observeOnlyVM(t, d).GetStaleLock(); got != want {
			t.Errorf("with the task %s: stale = %t, want %t", task, got, want)
		}
	}

	h.write(active, console)
	defer h.flock(201)()
	if observeOnlyVM(t, d).GetStaleLock() {
		t.Error("the lock is stale while a program holds the lock file")
	}
}

func TestStartWakesHibernatedVM(t *testing.T) {
	h := newHost(t)
	d := startVM(t, h)
	h.qm("suspend", "201", "--todisk", "1")
	if vm := observeOnlyVM(t, d); !vm.GetHibernated() || vm.GetStaleLock() {
		t.Fatalf("hibernated = %t and stale = %t, want only hibernated", vm.GetHibernated(), vm.GetStaleLock())
	}

	vm, err := d.Start(t.Context(), &driverv1.StartRequest{Identity: drivertest.Identity(201), Deadline: durationpb.New(20 * time.Second)}, ignoreEvents)
	if err != nil || vm.GetPower() != homelabv1.Power_POWER_RUNNING || vm.GetLock() != "" {
		t.Errorf("Start = %v with the lock %q, %v; want a running VM without a lock", vm.GetPower(), vm.GetLock(), err)
	}
}
