package notify

import (
	"context"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/problem/problemtest"
)

type memoryReboots map[records.Machine]records.Maintenance

func (m memoryReboots) All(context.Context) (map[records.Machine]records.Maintenance, error) {
	return m, nil
}

// newRigBeforeBoot returns a notifier that has last seen pve4 in its first boot, some time before noon.
func newRigBeforeBoot(t *testing.T, st *memoryStore, url string, ago time.Duration) *rig {
	t.Helper()
	n := newRig(t, st, Config{URLs: []string{url}})
	n.Reboots = memoryReboots{}
	n.RestoreHosts(map[string]store.Host{"pve4": {BootID: "first", Seen: noon.Add(-ago)}})
	return n
}

// observeSecondBoot observes for some minutes a fleet in which pve4 has booted at noon.
func (r *rig) observeSecondBoot(t *testing.T, minutes int, cause func(*fleet)) {
	t.Helper()
	for range minutes {
		r.now = r.now.Add(time.Minute)
		f := problemtest.Healthy(r.now)
		f.Host(4).Observation.BootId = "second"
		f.Host(4).Observation.UptimeSeconds = int64(r.now.Sub(noon).Seconds())
		cause(f)
		r.observe(t, f)
	}
}

func allWell(*fleet) {}

const (
	booted  = "home: Host pve4 is back, after a boot that homelab did not ask for. It was off for at most 3 h."
	allBack = booted + " All its guests that should run are healthy."
	offFor  = 150 * time.Minute
)

func TestUnplannedBootIsNotifiedOnceByAllControllers(t *testing.T) {
	r := new(receiver)
	url := ntfyURL(t, r)
	st := new(memoryStore)
	for range 2 {
		newRigBeforeBoot(t, st, url, offFor).observeSecondBoot(t, 4, allWell)
	}
	mustHaveReceived(t, r, allBack)
}

func TestUnplannedBootReplacesTheEndOfTheHostsIncident(t *testing.T) {
	r := new(receiver)
	st := new(memoryStore)
	st.notices.Open = map[string]store.Incident{"host pve4": {Since: noon.Add(-offFor)}}
	newRigBeforeBoot(t, st, ntfyURL(t, r), offFor).observeSecondBoot(t, 4, allWell)
	mustHaveReceived(t, r, allBack)
}

func TestUnplannedBootWaitsForItsGuests(t *testing.T) {
	r := &receiver{}
	n := newRigBeforeBoot(t, new(memoryStore), ntfyURL(t, r), offFor)
	crashed := func(f *fleet) { f.Crash(4) }
	const stopped = "home: k3s-4 is stopped: crashed, or shut down from inside the VM"

	n.observeSecondBoot(t, 9, crashed)
	mustHaveReceived(t, r, stopped)
	n.observeSecondBoot(t, 3, crashed)
	mustHaveReceived(t, r, stopped, booted+" Not everything is back:")
}

func TestUnplannedBootWaitsForUnmanagedVMs(t *testing.T) {
	r := &receiver{}
	n := newRigBeforeBoot(t, new(memoryStore), ntfyURL(t, r), offFor)
	routerOff := func(f *fleet) { f.AddCrashedRouter(4) }

	n.observeSecondBoot(t, 5, routerOff)
	mustHaveReceived(t, r)
	n.observeSecondBoot(t, 5, routerOff)
	mustHaveReceived(t, r, booted+" Not everything is back:")
}

func TestUnplannedBootWaitsUntilTheVMsAreKnown(t *testing.T) {
	unlisted := problem.Problem{Kind: problem.PVEClusterDown, Subject: problem.Subject{Type: problem.Host, Name: "pve4", Host: "pve4"}}
	if !showsMissingPart(unlisted, "pve4") {
		t.Error("the guests count as back while Proxmox cannot list them")
	}
}

func TestPlannedBootIsNotNotified(t *testing.T) {
	r := new(receiver)
	byRun := newRigBeforeBoot(t, new(memoryStore), ntfyURL(t, r), offFor)
	byRun.Reboots = memoryReboots{records.HostMachine("pve4"): {HostUpdateID: "first"}}
	byRun.observeSecondBoot(t, 12, allWell)

	drained := newRigBeforeBoot(t, new(memoryStore), ntfyURL(t, r), offFor)
	drained.observeSecondBoot(t, 12, func(f *fleet) { f.Drain(4) })
	mustHaveReceived(t, r)
}
