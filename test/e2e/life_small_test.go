//go:build e2e

package e2e

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/homeiac/homelab/cli/firstspec/firstspectest"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/xslices"
)

// A small life is that of the quick start's user: one or two hosts, one server, and a claim on the data disk of worker-1.

const smallClaimFolder = k3s.StorageDir + "/pvc-photos_apps_photos"

// sharedOperations and sharedEpisodes name the events of a large life that need no further server, host or Spec.
var (
	sharedOperations = []string{
		"other memory", "other CPUs", "other tags", "another start order", "another option", "another cloud-init", "a standby",
		"another setting of k3s", "another manifest", "a stop", "a start", "an adoption", "a restart", "a recreation", "a recreation is undone",
		"a member joins again", "a defragmentation", "a restore", "tidying up", "a backup", "a look around",
	}
	sharedEpisodes = []string{"a pause", "the power fails", "etcd is full", "an administrator changes a VM", "a host is installed again", "the controller is lost"}
)

var smallEpisodes = []lifeEvent{
	{"the only server is lost", func(l *life) {
		name := l.newName("life")
		l.mustSucceed(l.do("k3s snapshot --name %s", name))
		l.runQM("server-1", "stop")
		l.runQM("server-1", "destroy")
		l.mustSucceed(l.do("k3s restore %s", name))
	}},
	{"the server's data disk is lost", func(l *life) {
		l.runQM("server-1", "set", "--delete", "scsi1")
		l.runQM("server-1", "set", "--delete", "unused0")
		l.mustSay(l.ask("plan"), 3, "apply --destroy server-1")
		l.mustSucceed(l.do("apply --destroy server-1"))
	}},
	{"a host reboots", func(l *life) { l.do("hosts reboot %s", l.anyHost()) }},
}

// newSmallLife starts newly installed hosts, and applies the Spec that hlctl init writes. Only its timeouts are shorter.
func newSmallLife(t *testing.T, seed uint64, hosts int) *life {
	l := &life{
		lab:    newLab(t, options{hosts: hosts, standalone: hosts == 1 || seed%2 == 1, more: []string{"--layout", "lvm"}}),
		random: rand.New(rand.NewPCG(seed, 0)), hosts: hosts, replaced: map[int]bool{}, drawn: map[string]bool{},
		names: [5]string{"server-1", "server-1", "server-1", "worker-1", fmt.Sprint("worker-", hosts)},
	}
	l.runTimeout = 2 * settleTimeout

	written := l.path("first.yaml")
	mustWrite(t, written, string(firstspectest.Spec(homeSpec, hosts, l.net)))
	l.spec = l.writeEditedSpec(written, func(d doc) {
		d["defaults"] = doc{"timeouts": doc{"boot": "30s", "cloudInit": "30s", "join": "1m", "unwellAfter": "4s", "soak": "1s"}}
	})
	l.apply().mustExit(t, 0)
	l.addVolume("server-1", "worker-1", "photos", smallClaimFolder)
	return l
}

func (l *life) isSmall() bool { return l.hosts <= 2 }

// selectEvents returns the events with the names.
func (l *life) selectEvents(all []lifeEvent, names []string) []lifeEvent {
	found := xslices.Filter(all, func(e lifeEvent) bool { return slices.Contains(names, e.name) })
	if len(found) != len(names) {
		l.t.Fatalf("only %d of the events %q exist", len(found), names)
	}
	return found
}

// checkClaim wants the volume in Kubernetes, and its file on the data disk.
func (l *life) checkClaim() {
	l.mustAnswer("worker-1", "sudo cat "+smallClaimFolder+"/data", "rows")
	l.mustSay(l.ask("exec server-1 -- sudo k3s kubectl get pv -o json"), 0, "pvc-photos")
}
