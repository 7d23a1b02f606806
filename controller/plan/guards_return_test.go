package plan_test

import (
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

const endedRequest = "ended"

// returning begins with mixedStory and the return of a guest that an ended request has stopped.
func returning(guest string) func(*testing.T) *story {
	return changed(mixedStory, func(s *story) {
		s.stop(guest)
		s.editRecord(guest, func(r *records.Guest) {
			r.Outage = records.Outage{Owner: endedRequest, StoppedAt: s.now.Add(-time.Minute)}
		})
		s.want.Operation = &assess.Operation{Kind: assess.OpReturn, Everyone: true}
	})
}

// retireOriginal leaves a guest with only the copy of its move.
func retireOriginal(s *story, guest string) {
	s.editRecord(guest, func(r *records.Guest) { r.Move.Copy = records.MoveCopy{Host: r.Host, VMID: r.VMID, UUID: r.UUID} })
}

func forgetPower(s *story, guest string) {
	s.vmOf(guest).Power = homelabv1.Power_POWER_UNSPECIFIED
	s.vmOf(guest).Process = fact.Unknown("timeout")
}

// migrateByHand moves a guest's VM to another host of its Proxmox cluster.
func migrateByHand(s *story, guest, to string) {
	vm := s.vmOf(guest)
	s.lose(guest)
	s.observation(to).Vms = append(s.observation(to).Vms, vm)
}

func TestReturnStartsOnlyAGuestThatIsOwedAStart(t *testing.T) {
	mayHaveLeft := func(s *story) { s.editRecord("k3s-4", func(r *records.Guest) { r.Outage.MayHaveLeft = true }) }
	checkPlanned(t, returning("k3s-4"), "start/pve1/k3s-4", guardCases{
		"its request has ended":            allows(noEvent),
		"it was stopped after a recovery":  allows(func(s *story) { s.editRecord("k3s-4", func(r *records.Guest) { r.Stale = true }) }),
		"its request is open":              blocks("", func(s *story) { s.want.OpenRequests = []string{endedRequest} }),
		"the request has only cordoned it": blocks("", func(s *story) { s.editRecord("k3s-4", func(r *records.Guest) { r.Outage.StoppedAt = time.Time{} }) }),
		"its VM is unreadable":             blocks("cannot be read", func(s *story) { s.vmOf("k3s-4").Readable = fact.Unknown("timeout") }),
		"its power is unknown":             blocks("is unknown", func(s *story) { forgetPower(s, "k3s-4") }),
		"its VM is incomplete": blocks("has no VM", func(s *story) {
			s.lose("k3s-4")
			s.addIntent("pve1", "k3s-4", 204)
		}),
		"its Node is gone":            blocks("no longer in the cluster", func(s *story) { s.removeNode("k3s-4") }),
		"its removal is seen to fail": allows(mayHaveLeft),
		"its removal may have happened": blocks("unknown whether the node is still in the cluster", func(s *story) {
			mayHaveLeft(s)
			s.silenceCluster()
		}),
	})
}

func TestVMIsStartedOnAnotherHostOnlyAfterAMigration(t *testing.T) {
	begin := changed(returning("db"), func(s *story) { migrateByHand(s, "db", "pve2") })
	checkPlanned(t, begin, "start/pve2/db", guardCases{
		"the hosts are one Proxmox cluster": allows(noEvent),
		"the hosts are standalone":          blocks("", func(s *story) { s.observation("pve2").PveClusterName = "" }),
		"a person applies the Spec":         blocks("the Spec names a different host", func(s *story) { s.want.Operation = nil }),
	})
}

func TestReturnRestartsK3sOnlyIfItsRequestHasStoppedIt(t *testing.T) {
	begin := changed(mixedStory, func(s *story) {
		s.editRecord("k3s-4", func(r *records.Guest) { r.Outage = records.Outage{Owner: endedRequest, StoppedAt: s.now} })
		s.want.Operation = &assess.Operation{Kind: assess.OpReturn, Everyone: true}
		s.probeOf("k3s-4").K3S.AgentActive = &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_NO, Cause: homelabv1.Cause_CAUSE_K3S_DEAD}
	})
	checkPlanned(t, begin, "restart/pve1/k3s-4", guardCases{
		"the request has stopped k3s":      allows(noEvent),
		"the request has only cordoned it": blocks("", func(s *story) { s.editRecord("k3s-4", func(r *records.Guest) { r.Outage.StoppedAt = time.Time{} }) }),
	})
}

func TestReturnLiftsACordonOnlyOnceTheNodeIsReady(t *testing.T) {
	begin := changed(mixedStory, func(s *story) {
		s.editRecord("k3s-4", func(r *records.Guest) {
			r.Outage.Owner = endedRequest
			r.Cordoned = true
		})
		s.editNode("k3s-4", func(n *homelabv1.Node) { n.Cordoned = true })
		s.want.Operation = &assess.Operation{Kind: assess.OpReturn, Everyone: true}
	})
	checkPlanned(t, begin, "uncordon/pve1/k3s-4", guardCases{
		"it is Ready": allows(noEvent),
		"its Ready status has outlived its VM": blocks("stays cordoned until it is Ready", func(s *story) {
			s.vmOf("k3s-4").Power = homelabv1.Power_POWER_STOPPED
			s.editRecord("k3s-4", func(r *records.Guest) {
				r.Outage.StoppedAt = s.now
				r.Joined = false
			})
		}),
		"it is not Ready": blocks("stays cordoned until it is Ready", func(s *story) {
			s.editNode("k3s-4", func(n *homelabv1.Node) { n.Ready = fact.No("kubelet silent") })
		}),
	})
}

func TestReturnTakesBackOnlyACopyThatCanBeChanged(t *testing.T) {
	checkPlanned(t, changed(returning("db"), func(s *story) { retireOriginal(s, "db") }), "adopt/pve3/db", guardCases{
		"the copy is free":   allows(noEvent),
		"the copy is locked": blocks("locked", func(s *story) { s.vmOf("db").Lock = "backup" }),
	})
}

func TestReturnRestoresOnbootOnlyForTheOriginalOfAMove(t *testing.T) {
	begin := changed(returning("db"), func(s *story) {
		s.editRecord("db", func(r *records.Guest) { r.Move.OnbootOff = true })
		s.vmOf("db").Onboot = false
		s.vmOf("db").Hardware.Onboot = false
	})
	checkPlanned(t, begin, "change/pve3/db", guardCases{
		"the original is the guest": allows(noEvent),
		"the original is retired":   blocks("", func(s *story) { retireOriginal(s, "db") }),
		"its power is unknown":      blocks("", func(s *story) { forgetPower(s, "db") }),
		"the VM is gone":            blocks("", func(s *story) { s.lose("db") }),
	})
}
