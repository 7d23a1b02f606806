package plan_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

func TestOnlyAnotherLearnerHoldsUpARemoval(t *testing.T) {
	learner := func(node string) func(*story) {
		return func(s *story) { s.editMember(node, func(e *homelabv1.EtcdMember) { e.Learner = true }) }
	}
	checkPlanned(t, changed(mixedStory, func(s *story) { s.ask(assess.OpRemove, "k3s-3") }), "leave/pve1/k3s-3", guardCases{
		"the server itself": allows(learner("k3s-3")),
		"another server":    blocks("another server is joining", learner("k3s-2")),
	})
}

func TestServerWithoutVMIsRemovedOnlyIfItsRemainsAreCertain(t *testing.T) {
	begin := changed(mixedStory, func(s *story) {
		s.lose("k3s-3")
		s.ask(assess.OpRemove, "k3s-3")
	})
	checkPlanned(t, begin, "leave/pve1/k3s-3", guardCases{
		"a Node and an etcd member": allows(noEvent),
		"only an etcd member":       allows(func(s *story) { s.removeNode("k3s-3") }),
		"nothing is left": blocks("nothing to do", func(s *story) {
			s.removeNode("k3s-3")
			s.removeMember("k3s-3")
		}),
		"two etcd members have its name": blocks("two etcd members have the name", func(s *story) {
			s.editAnswers(func(k *homelabv1.K3SLook) {
				k.Etcd.Members = append(k.Etcd.Members, &homelabv1.EtcdMember{Id: "b3", Name: "k3s-3-33333333", Healthy: fact.No("")})
			})
		}),
	})
}

func TestOnlyNodesOfTheSpecsClusterAreRemovedOrRejoined(t *testing.T) {
	for _, kind := range []assess.OperationKind{assess.OpRemove, assess.OpRejoin} {
		for guest, happen := range map[string]func(*story){
			"db": noEvent,
			"k3s-4": func(s *story) {
				s.drop("k3s-1", "k3s-2", "k3s-3", "k3s-4", "k3s-5")
				s.want.Spec.K3s = nil
			},
		} {
			t.Run(string(kind)+" "+guest, func(t *testing.T) {
				s := mixedStory(t)
				happen(s)
				s.ask(kind, guest)

				p := s.plan()
				expect.None(t, "steps", p.GetSteps())
				expect.Contains(t, render(p), "the guest is not a cluster node in the Spec")
			})
		}
	}
}

func TestOneOfTwoServersIsRecreatedOnlyIfItCanLeaveByItself(t *testing.T) {
	checkPlanned(t, changed(twoServerStory, func(s *story) { s.ask(assess.OpRecreate, "k3s-2") }), "destroy/pve2/k3s-2", guardCases{
		"the server is reachable":   allows(noEvent),
		"the server is unreachable": blocks("etcd would lose its quorum", func(s *story) { s.probeOf("k3s-2").Booted = fact.Unknown("timeout") }),
		"the other server becomes a worker": blocks("", func(s *story) {
			s.want.Spec.Guests["k3s-1"].K3s.Role = spec.RoleAgent
			s.ask(assess.OpRecreate, "k3s-1", "k3s-2")
		}),
	})
}

func TestOverwrittenServerIsNotRejoinedOnRequest(t *testing.T) {
	checkPlanned(t, fromGolden("stray-server-overwritten-by-the-old-cluster"), "halt/pve1/k3s-1", guardCases{
		"k3s rejoin": blocks("to restore all servers", func(s *story) { s.ask(assess.OpRejoin, "k3s-1") }),
	})
}

func TestReadyNodeCountsAsDeadOnlyIfItsMachineHasNoK3s(t *testing.T) {
	for hasK3s, data := range map[bool]*homelabv1.Fact{true: fact.Yes(""), false: fact.No("")} {
		s := mixedStory(t)
		s.editNode("k3s-4", func(n *homelabv1.Node) { n.MachineId = s.probeOf("k3s-4").GetMachineId() })
		s.probeOf("k3s-4").K3S.AgentData = data

		st := s.assess()
		removal, _ := st.CheckLeave(st.Guest("k3s-4"))
		expect.Equal(t, "the node is dead", removal.IsDead(), !hasK3s)
	}
}

// A deletion is checked against the voters that etcd is expected to have by then. That forecast must not replace etcd's answer.
func TestWorkerDoesNotLeaveOnAForecastWhileEtcdIsUnknown(t *testing.T) {
	s := mixedStory(t)
	s.editAnswers(func(k *homelabv1.K3SLook) { k.Etcd = &homelabv1.EtcdView{Known: fact.Unknown("timeout")} })

	st := s.assess().WithVoters(cluster.Tally{Voters: 1, Up: 1})
	_, reason := st.CheckLeave(st.Guest("k3s-4"))
	wantReason(t, reason.Text, "etcd does not respond")
}

func TestClusterIsLostOnlyIfItsServersLostTheirDataAfterTheyWorked(t *testing.T) {
	for name, c := range map[string]struct {
		readyAgo time.Duration // 0 for never; the probes are a minute old
		lost     bool
	}{
		"the probes are newer than the last health": {time.Hour, true},
		"the probes are older":                      {time.Second, false},
		"the servers were never healthy":            {0, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := mixedStory(t)
			s.silenceCluster()
			for _, server := range []string{"k3s-1", "k3s-2"} {
				s.probeOf(server).K3S.ServerData = fact.No("")
				s.probeOf(server).At = timestamppb.New(s.now.Add(-time.Minute))
				s.editRecord(server, func(r *records.Guest) {
					r.ReadyAt = time.Time{}
					if c.readyAgo > 0 {
						r.ReadyAt = s.now.Add(-c.readyAgo)
					}
				})
			}
			expect.Equal(t, "the cluster is lost", s.assess().Cluster.Lost != "", c.lost)
		})
	}
}

// renumberServers gives all servers other addresses than their k3s uses.
func renumberServers(s *story) {
	for server, address := range map[string]string{"k3s-1": "198.51.100.1", "k3s-2": "198.51.100.2", "k3s-3": "198.51.100.3"} {
		s.probeOf(server).Addresses = []string{address}
		s.probeOf(server).K3S.ConfigYaml = "node-ip: 192.0.2.9\n"
	}
}

func TestClusterIsDiscardedSoonAfterAStartOnlyIfItCannotRecover(t *testing.T) {
	begin := changed(mixedStory, func(s *story) {
		s.silenceCluster()
		s.observation("pve1").UptimeSeconds = 30
		s.ask(assess.OpForgetCluster)
	})
	checkPlanned(t, begin, "clean/pve1/k3s-1", guardCases{
		"a server has just started":      blocks("the cluster may still recover", noEvent),
		"the servers have new addresses": allows(renumberServers),
	})
}

func TestServersWithAQuorumAreNotPartitioned(t *testing.T) {
	s := mixedStory(t)
	renumberServers(s)
	expect.Equal(t, "stuck with a quorum", s.assess().Quorum.IsStuck(), false)

	s.silenceCluster()
	expect.Equal(t, "stuck without a quorum", s.assess().Quorum.IsStuck(), true)
}

// A restore is refused for a cluster on SQLite. That must end when its only server is gone.
func TestRecordedDatastoreCountsOnlyWhileItsServerMayExist(t *testing.T) {
	for name, c := range map[string]struct {
		happen func(*story)
		sqlite bool
	}{
		"the server is stopped": {func(s *story) { s.stop("server-1") }, true},
		"its VM is lost":        {func(s *story) { s.lose("server-1") }, false},
		"its host is disabled":  {func(s *story) { s.want.Spec.Hosts["pve1"].Enabled = false }, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := storyOf(applyFirstPlan(t, newQuickStart(t, 1)))
			s.editRecord("server-1", func(r *records.Guest) { r.SQLite = true })
			c.happen(s)
			expect.Equal(t, "the cluster uses SQLite", s.assess().Cluster.UsesSQLite(), c.sqlite)
		})
	}
}

func TestRemovedServerStaysOutWhileTheClusterIsDown(t *testing.T) {
	for name, isAdopted := range map[string]bool{"created": false, "adopted": true} {
		t.Run(name, func(t *testing.T) {
			s := mixedStory(t)
			s.editRecord("k3s-3", func(r *records.Guest) {
				r.Joined = false
				r.Removed = true
				r.Role = spec.RoleServer
				r.TrackedSinceCreation = !isAdopted
			})
			s.stop("k3s-3")
			s.stop("k3s-2")
			s.silenceCluster()

			var voters []string
			for _, g := range s.assess().Quorum.Voters {
				voters = append(voters, g.Name)
			}
			expect.DeepEqual(t, "voters", voters, []string{"k3s-1", "k3s-2"})

			s.ask(assess.OpStart, "k3s-3")
			expect.Contains(t, s.plan().String(), "could form a second cluster")
		})
	}
}

func TestServerOnARemovedHostIsNotGivenUpWhileTheQuorumNeedsIt(t *testing.T) {
	s := mixedStory(t)
	s.lose("k3s-3")
	s.editRecord("k3s-3", func(r *records.Guest) { r.Host = "pve9" })
	s.want.Removed = map[string]bool{"pve9": true}
	s.editMember("k3s-3", func(m *homelabv1.EtcdMember) { m.Healthy = fact.Yes("") })
	expect.Contains(t, s.plan().String(), "power pve9 off")

	s.removeMember("k3s-2")
	expect.Contains(t, s.plan().String(), "etcd needs VM")
	expect.Absent(t, s.plan().String(), "power pve9 off")
}
