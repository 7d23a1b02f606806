package problem_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/problem/problemtest"
	"github.com/homeiac/homelab/internal/remediation"
)

type fleet = problemtest.Fleet

var noon = time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)

// outline has a line for each problem, indented below its cause: id, severity, and the command of a root.
func outline(list problem.List) []string {
	var lines []string
	depth := map[problem.ID]int{"": -1}
	for _, p := range list {
		depth[p.ID()] = depth[p.Cause] + 1
		line := fmt.Sprintf("%s%s %s", strings.Repeat("  ", depth[p.ID()]), p.ID(), p.Severity)
		if p.Intended {
			line += " intended"
		}
		if p.Cause == "" {
			line += ": " + p.Fix.FirstCommand().Line()
		}
		lines = append(lines, line)
	}
	return lines
}

func degradeHost(f *fleet, n int, change func(*homelabv1.Observation)) {
	f.Host(n).State = homelabv1.HostState_HOST_STATE_DEGRADED
	change(f.Host(n).GetObservation())
}

func addFinding(f *fleet, kind, guest, name, text string) {
	c := f.Status.GetCluster()
	c.Findings = append(c.Findings, &controllerv1.ClusterFinding{Kind: kind, Guest: guest, Name: name, Text: text, Bad: true})
}

// state is something that happens to a healthy fleet, with the problems that follow.
// Where a case sets no advice of the planner, its command is hlctl plan.
type state struct {
	name     string
	cause    func(*fleet)
	headline string
	want     []string
}

var states = slices.Concat(outageStates, storageStates, hardwareStates, otherVMStates, otherStates)

var otherStates = []state{
	{name: "healthy", cause: func(*fleet) {}, headline: "Everything is healthy", want: nil},
	{
		name:  "a host has no hardware virtualization",
		cause: func(f *fleet) { f.Host(4).GetObservation().Processor = &homelabv1.Processor{LacksVirtualization: true} },
		want:  []string{"no-kvm:pve4 warning: hlctl status"},
	},
	{
		name: "a bridge is down",
		cause: func(f *fleet) {
			f.Host(4).GetObservation().GetBridges()[0].Up = fact.Nof("")
			f.MakeUnhealthy(4, "node-not-ready", "Node k3s-4 is not Ready")
		},
		headline: "",
		want:     []string{"bridge-down:pve4/vmbr0 critical: ifup vmbr0", "  k3s-down:k3s-4 critical"},
	},
	{
		name: "corosync is down",
		cause: func(f *fleet) {
			degradeHost(f, 4, func(o *homelabv1.Observation) {
				o.Quorate = fact.Nof("corosync is not running")
				o.PveClusterName = ""
			})
		},
		headline: "", want: []string{"pve-no-quorum:pve4 critical: systemctl restart corosync"},
	},
	{
		name: "Proxmox has no quorum without a host that is off",
		cause: func(f *fleet) {
			f.PowerOffHosts(5)
			degradeHost(f, 4, func(o *homelabv1.Observation) {
				o.Quorate = fact.Nof("")
				o.PveNodes = []*homelabv1.PveNode{{Name: "pve5"}}
			})
		},
		headline: "pve5 is unreachable",
		want:     []string{"host-silent:pve5 critical: hlctl hosts", "  pve-no-quorum:pve4 critical", "  guest-unknown:k3s-5 warning"},
	},
	{
		name: "etcd's disk is slow", cause: func(f *fleet) { f.SlowEtcd(2) },
		headline: "Storage local on pve2 is too slow for etcd in k3s-2",
		want: []string{
			"etcd-slow:k3s-2 warning: qm disk move 202 scsi0 STORAGE --delete 1",
		},
	},
	{
		name: "k3s dies on a slow data disk",
		cause: func(f *fleet) {
			f.SlowEtcd(2)
			f.MakeUnhealthy(2, "k3s-not-running", "k3s is not running: k3s exited 5 times")
			f.Guest(2).Look.Mounts = []*homelabv1.Mount{{Slot: "scsi1", Path: "/var/lib/rancher", Mounted: true}, {Slot: "scsi2", Path: "/var/lib/rancher/k3s/serve", Mounted: true}}
			f.Guest(2).Hardware = &homelabv1.Hardware{DataDisks: []*homelabv1.Disk{{Slot: "scsi1", Storage: "tank"}, {Slot: "scsi2", Storage: "ssd"}}}
		},
		headline: "Storage tank on pve2 is too slow for etcd in k3s-2",
		want:     []string{"etcd-slow:k3s-2 critical: qm disk move 202 scsi1 STORAGE --delete 1", "  k3s-down:k3s-2 critical"},
	},
	{
		name: "etcd is full", cause: (*fleet).FillEtcd, headline: "etcd is full",
		want: []string{
			"etcd-full critical: hlctl k3s defrag", "  guest-unknown:k3s-1 warning", "  guest-unknown:k3s-2 warning", "  guest-unknown:k3s-3 warning",
			"  guest-unknown:k3s-4 warning", "  guest-unknown:k3s-5 warning",
		},
	},
	{
		name: "a guest stays without its guest agent",
		cause: func(f *fleet) {
			f.Guest(4).PartlySilent = "qemu-guest-agent is not installed yet"
			f.Guest(4).Look = &homelabv1.GuestLook{InstallsGuestAgent: true}
		},
		headline: "", want: []string{"guest-partly-silent:k3s-4 warning: hlctl plan"},
	},
	{
		name:     "etcd nears its quota",
		cause:    func(f *fleet) { f.Status.Cluster.EtcdSpace = &homelabv1.EtcdSpace{Bytes: 85, QuotaBytes: 100} },
		headline: "",
		want: []string{
			"etcd-filling warning: hlctl plan",
		},
	},
	{
		name: "somebody's cordon, and ours",
		cause: func(f *fleet) {
			nodes := f.Status.GetCluster().GetNodes()
			nodes[0].Cordoned = true
			nodes[1].Cordoned = true
			f.Guest(2).OwnCordon = true
		},
		headline: "2 problems",
		want: []string{
			"node-cordoned:k3s-1 warning: hlctl exec k3s-1 -- sudo k3s kubectl uncordon k3s-1", "node-cordoned:k3s-2 warning: hlctl plan",
		},
	},
	{
		name:     "the cordon of a running step",
		cause:    func(f *fleet) { f.Status.GetCluster().GetNodes()[0].Cordoned = true; f.Run(1) },
		headline: "Everything is healthy", want: nil,
	},
	{
		name: "a run has not excused an older problem",
		cause: func(f *fleet) {
			addFinding(f, "ghost-node", "", "old", "Node old belongs to no guest of the Spec")
			f.MarkProblemsSeen()
			f.Run(1)
			addFinding(f, "ghost-node", "", "new", "Node new belongs to no guest of the Spec")
		},
		headline: "",
		want:     []string{"ghost-node:old warning: hlctl exec k3s-1 -- sudo k3s kubectl delete node old", "ghost-node:new info intended: hlctl runs follow"},
	},
	{
		name:  "a restore was interrupted",
		cause: func(f *fleet) { addFinding(f, "restore", "", "monday", "") }, headline: "",
		want: []string{"restore-unfinished critical: hlctl plan"},
	},
	{
		name: "a restore runs", cause: func(f *fleet) { addFinding(f, "restore", "", "monday", ""); f.Run() },
		headline: "", want: []string{"restore-unfinished info intended: hlctl runs follow"},
	},
	{
		name:     "a run hides no guest that it does not work on",
		cause:    func(f *fleet) { f.MakeUnhealthy(2, "membership", "its etcd member is not healthy"); f.Run(1) },
		headline: "",
		want: []string{
			"not-member:k3s-2 critical: hlctl plan",
		},
	},
	{
		name:     "a run hides no silent API",
		cause:    func(f *fleet) { f.MakeClusterUnreachable(); f.Run(); f.Status.Guests = f.Status.GetGuests()[:3] },
		headline: "Kubernetes does not respond",
		want: []string{
			"cluster-silent critical: hlctl k3s logs", "  guest-unknown:k3s-1 warning", "  guest-unknown:k3s-2 warning", "  guest-unknown:k3s-3 warning",
		},
	},
	{
		name: "backups fail or are old",
		cause: func(f *fleet) {
			f.Status.Backups = []*controllerv1.BackupStatus{
				{Kind: controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_CONTROLLER, At: f.Status.GetAt()},
				{Kind: controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_HOSTS, At: timestamppb.New(f.Status.GetAt().AsTime().Add(-48 * time.Hour))},
				{Kind: controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_FOLDER, Place: "/mnt/usb", Failed: "on pve1: no space left on device"},
			}
		},
		headline: "",
		want:     []string{"backup-overdue:hosts warning: hlctl backup create", "backup-overdue:folder warning: hlctl backup create"},
	},
	{
		name: "a workload is not back",
		cause: func(f *fleet) {
			shop := &homelabv1.Workload{Kind: "Deployment", Namespace: "home", Name: "shop", Nodes: []string{"k3s-4"}}
			f.Status.SpecState = &controllerv1.SpecState{MissingWorkloads: []*homelabv1.WorkloadState{{Workload: shop, Reason: "CrashLoopBackOff"}}}
		},
		headline: "",
		want:     []string{"workload-not-back:home/shop warning: kubectl -n home get pods -o wide"},
	},
	{
		name: "a pod is released",
		cause: func(f *fleet) {
			f.Status.SpecState = &controllerv1.SpecState{Pods: &homelabv1.PodFindings{Released: []string{"home/shop-1"}}}
		},
		headline: "", want: []string{"pod-released:home/shop-1 warning: hlctl apply"},
	},
	{
		name: "pods are stuck on a host that is off",
		cause: func(f *fleet) {
			f.PowerOffHosts(5)
			f.Status.SpecState = &controllerv1.SpecState{Pods: &homelabv1.PodFindings{Stuck: []*homelabv1.StuckPods{{Node: "k3s-4"}, {Node: "k3s-5", Pods: []string{"home/db-0"}}}}}
		},
		headline: "",
		want: []string{
			"host-silent:pve5 critical: hlctl hosts", "  guest-unknown:k3s-5 warning",
			"pods-stuck:k3s-5 warning: hlctl exec k3s-1 -- sudo k3s kubectl taint node k3s-5 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute",
		},
	},
	{
		name: "Nodes reject pods",
		cause: func(f *fleet) {
			nodes := f.Status.GetCluster().GetNodes()
			nodes[0].Taints = []string{"node.kubernetes.io/memory-pressure:NoSchedule"}
			nodes[1].Taints = []string{"node.kubernetes.io/out-of-service=nodeshutdown:NoExecute"}
		},
		headline: "",
		want: []string{
			"node-pressure:k3s-1 warning: hlctl apply",
			"node-cordoned:k3s-2 warning: hlctl exec k3s-1 -- sudo k3s kubectl taint node k3s-2 node.kubernetes.io/out-of-service:NoExecute-",
		},
	},
	{
		name: "a claim lacks its folder, and a folder its claim",
		cause: func(f *fleet) {
			f.Status.Cluster.MissingVolumes = []*controllerv1.MissingVolume{{Volume: &homelabv1.LocalVolume{Claim: "home/shop", Path: "/a"}, Guest: "k3s-2"}}
			f.Advise("volume-missing:home/shop", remediation.Undo.To("to get it back", "k3s-2"))
			f.Guest(2).Unclaimed = []*homelabv1.LocalVolume{{Path: "/b"}}
		},
		headline: "",
		want:     []string{"volume-missing:home/shop warning: hlctl guests undo k3s-2", "volume-unclaimed:k3s-2 info: "},
	},
	{
		name:     "a snapshot is overdue",
		cause:    func(f *fleet) { addFinding(f, "snapshot", "", "", "there is no etcd snapshot yet") },
		headline: "",
		want: []string{
			"snapshot-overdue warning: hlctl plan",
		},
	},
	{
		name: "two servers on one host", cause: func(f *fleet) { f.Guest(2).Host = "pve1" },
		headline: "Kubernetes stops if pve1 fails",
		want:     []string{"servers-on-one-host warning: hlctl apply"},
	},
	{
		name: "which two hosts cannot avoid",
		cause: func(f *fleet) {
			f.Status.Hosts, f.Status.Guests, f.Status.Guests[2].Host = f.Status.GetHosts()[:2], f.Status.GetGuests()[:3], "pve1"
		},
		headline: "Nothing is broken", want: []string{"servers-on-one-host info: hlctl help hosts add"},
	},
	{
		name: "an agent has another version", cause: func(f *fleet) { giveOtherVersion(f, 3) },
		headline: "", want: []string{"versions-differ:pve3 critical: hlctl hosts upgrade pve3", "  guest-unknown:k3s-3 warning"},
	},
	{
		name: "while the hosts are upgraded",
		cause: func(f *fleet) {
			giveOtherVersion(f, 2, 3)
			f.Status.Paused = "upgrade"
		},
		headline: "Nothing is broken",
		want: []string{
			"versions-differ:pve2 info intended: hlctl hosts upgrade pve2", "  guest-unknown:k3s-2 info intended",
			"versions-differ:pve3 info intended: hlctl hosts upgrade pve3", "  guest-unknown:k3s-3 info intended",
			"paused info intended: hlctl resume",
		},
	},
	{
		name: "a certificate has expired",
		cause: func(f *fleet) {
			f.Status.Ending = []*controllerv1.CertificateStatus{{Role: "agent", Name: "pve1", NotAfter: timestamppb.New(f.Began)}}
		},
		headline: "",
		want:     []string{"certificate-expires:agent@pve1 critical: journalctl -u hl-agent -n 50"},
	},
}

func TestFleetProblems(t *testing.T) {
	for _, c := range states {
		t.Run(c.name, func(t *testing.T) {
			f := problemtest.Healthy(noon)
			c.cause(f)

			list := problem.Of(f.Status, noon)
			if diff := cmp.Diff(c.want, outline(list)); diff != "" {
				t.Errorf("problems (-want +got):\n%s", diff)
			}
			if got := list.Headline().Text; c.headline != "" && got != c.headline {
				t.Errorf("headline %q, want %q", got, c.headline)
			}
		})
	}
}

func TestOutageIsOneEntryWithOneCommand(t *testing.T) {
	f := problemtest.Healthy(noon)
	f.Crash(1, 2)
	f.Guest(1).Reason += "\nthe log of its console"

	var got []string
	for _, e := range problem.Of(f.Status, noon).Entries() {
		got = append(append(got, e.Text()), e.Advice()...)
		for _, p := range e.Below {
			got = append(append(got, "- "+p.Text()), p.Advice()...)
		}
	}

	want := []string{
		"Kubernetes is down: etcd quorum needs 2 of 3 servers, but has 1",
		"to start its servers: hlctl guests start k3s-1 k3s-2",
		"- k3s-1 is stopped: crashed, or shut down from inside the VM",
		"- k3s-2 is stopped: crashed, or shut down from inside the VM",
		"- k3s-3, k3s-4 and k3s-5 cannot be checked",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("entries (-want +got):\n%s", diff)
	}
}

// Whatever happens together, the list is a forest in which each problem has a fix.
func TestListIsCompleteForAnyCombination(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := problemtest.Healthy(noon)
		for _, i := range rapid.SliceOfN(rapid.IntRange(0, len(states)-1), 1, 5).Draw(t, "states") {
			if s := f.Status; len(s.GetHosts()) == 5 && len(s.GetGuests()) == 5 && len(s.GetCluster().GetNodes()) == 5 {
				states[i].cause(f)
			}
		}

		list := problem.Of(f.Status, noon)
		earlier := map[problem.ID]problem.Problem{}
		for _, p := range list {
			cause, listed := earlier[p.Cause]
			hasFix := p.Fix.FirstCommand().Exists() || p.Kind == problem.VolumeUnclaimed // only a person knows where its files belong
			switch _, twice := earlier[p.ID()]; {
			case twice, p.Cause != "" && !listed:
				t.Fatalf("%s is listed twice, or before its cause", p.ID())
			case !hasFix || p.Fix.Purpose == "" || strings.Contains(p.Text(), "\n") || strings.Contains(p.Text(), "%!"):
				t.Fatalf("problem = %+v, want one well-formed line, and a fix with a purpose", p)
			case p.Intended && p.Severity != problem.Info, listed && p.Severity > cause.Severity:
				t.Fatalf("%s is too severe: %s", p.ID(), strings.Join(outline(list), "\n"))
			}
			earlier[p.ID()] = p
		}

		if len(list) > 0 && list[0].Severity != list.Worst() {
			t.Fatalf("the worst is not first: %s", strings.Join(outline(list), "\n"))
		}
	})
}

func TestDoctorRemarksOnAHostWithAllCopies(t *testing.T) {
	remark := "copies-on-one-host info: hlctl "
	for name, tc := range map[string]struct {
		snapshotOn []string
		backup     *controllerv1.BackupStatus
		want       string
	}{
		"a single host":                 {[]string{"pve1"}, &controllerv1.BackupStatus{Name: "a", Hosts: []string{"pve1"}}, remark + "apply"},
		"no backup has gone off-site":   {[]string{"pve1"}, &controllerv1.BackupStatus{Place: "/mnt/nas", Failed: "not mounted"}, remark + "backup create"},
		"a backup is off-site":          {[]string{"pve1"}, &controllerv1.BackupStatus{Name: "a", Place: "/mnt/nas", Hosts: []string{"pve1"}}, ""},
		"another host has a backup":     {[]string{"pve1"}, &controllerv1.BackupStatus{Name: "a", Hosts: []string{"pve2"}}, ""},
		"another host has the snapshot": {[]string{"pve1", "pve2"}, nil, ""},
	} {
		status := &controllerv1.StatusResponse{Cluster: &controllerv1.ClusterStatus{LastSnapshotOn: tc.snapshotOn}, Backups: []*controllerv1.BackupStatus{tc.backup}}
		if got := strings.Join(outline(problem.OfCopies(status)), "\n"); got != tc.want {
			t.Errorf("%s: remarks = %q, want %q", name, got, tc.want)
		}
	}
}

// giveOtherVersion gives the agents of servers' hosts another version than the controller. The servers keep running.
func giveOtherVersion(f *fleet, hosts ...int) {
	for _, n := range hosts {
		h := f.Host(n)
		h.State = homelabv1.HostState_HOST_STATE_AGENT_GONE
		h.Version = "v0"
		h.OtherVersion = true

		g := f.Guest(n)
		g.Health = controllerv1.Health_HEALTH_UNKNOWN
		g.Power = homelabv1.Power_POWER_UNSPECIFIED
		f.Status.Cluster.VoterCount.Unseen++
	}
}
