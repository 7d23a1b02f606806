package resolve_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/controller/resolve"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

const gib = spec.GiB

func storage(name, kind string, p homelabv1.Provisioning, free int64) *homelabv1.Storage {
	s := pool(name)
	s.Type = kind
	s.Provisioning = p
	s.TotalBytes = free
	s.FreeBytes = free
	s.Assignment = homelabv1.Assignment_ASSIGNMENT_THIS_NODE
	return s
}

const thin, thick = homelabv1.Provisioning_PROVISIONING_THIN, homelabv1.Provisioning_PROVISIONING_THICK

// newFreshFleet returns hosts as Proxmox's installer leaves them, with so many GiB of memory each.
func newFreshFleet(t tester, memory ...int64) *fleet {
	f := newFleet(t, 0)
	for _, size := range memory {
		h := f.addHost()
		h.MemoryBytes = size * gib
		h.Storages[0].Content = []string{"backup", "import", "iso", "vztmpl"}
		h.Storages = append(h.Storages, storage("local-lvm", "lvmthin", thin, 200*gib))
	}
	return f
}

// planOf plans a complete Spec as the controller would, with the probes of its explicit addresses.
func (f *fleet) planOf(sp *spec.Spec, r resolve.Result, op *assess.Operation) *homelabv1.Plan {
	seen := assess.Observed{Hosts: f.input(sp).Hosts}
	want := f.Desired()
	want.Spec = sp
	want.Last = f.last
	want.Operation = op
	want.Answering = map[netip.Addr]string{}
	if f.images != nil {
		want.Images = f.images
	}
	for _, p := range resolve.ExplicitAddressProbes(sp, r.Choices, f.Records) {
		for _, a := range p.Addresses {
			if f.answering[a.String()] {
				want.Answering[a] = "02:00:00:00:00:01"
			}
		}
	}
	return plan.Make(want, seen, f.Now)
}

// outcome lists the steps that create or change something, and all that a person reads about the plan.
func (f *fleet) outcome(text string) (steps, reads string) {
	sp, r := f.resolve(text)
	if sp == nil {
		return "", questionsAndNotes(r)
	}
	p := f.planOf(sp, r, nil)
	var ids []string
	for _, s := range p.GetSteps() {
		if a := s.GetAction(); a == homelabv1.Action_ACTION_CREATE || a == homelabv1.Action_ACTION_CHANGE {
			ids = append(ids, s.GetGuest()+"@"+s.GetHost())
		}
	}
	slices.Sort(ids)
	r.Notes = append(r.Notes, p.GetNotes()...)
	reads = questionsAndNotes(r)
	for _, c := range r.New {
		reads += fmt.Sprintf("\n%s.%s=%s;", c.GetName(), c.GetKey(), c.GetValue())
	}
	return strings.Join(ids, " "), reads
}

func TestFirstPlanAllowsSnippetsOnceForEachProxmoxCluster(t *testing.T) {
	f := newFreshFleet(t, 16, 16, 16)
	f.Hosts["pve3"].PVE = ""
	sp, r := f.resolve(sevenLines)

	var allows []string
	for _, s := range f.planOf(sp, r, nil).GetSteps() {
		switch s.GetAction() {
		case homelabv1.Action_ACTION_ALLOW:
			allows = append(allows, s.GetId())
		case homelabv1.Action_ACTION_CREATE:
			if !strings.Contains(fmt.Sprint(s.GetAfter()), "allow/") {
				t.Errorf("%s waits only for %v", s.GetId(), s.GetAfter())
			}
		default:
		}
	}

	f.apply(sevenLines)
	expect.Equal(t, "steps that allow snippets", fmt.Sprint(allows), "[allow/pve1/local allow/pve3/local]")
	expect.Equal(t, "places", describePlacement(f.last), spread)
	expect.None(t, "steps after the apply", f.Plan().GetSteps())
}

func TestPlansOnRealisticHosts(t *testing.T) {
	const web = lan + "guests: {web: {}}\n"
	each := func(change func(*plantest.Host)) func(*fleet) {
		return func(f *fleet) {
			for _, h := range f.Hosts {
				change(h)
			}
		}
	}
	shows := func(change func(*homelabv1.Observation)) func(*fleet) { return func(f *fleet) { f.shows = change } }
	containers := func(use int64) func(*fleet) {
		return each(func(h *plantest.Host) {
			h.ContainerLimits = 16 * gib
			h.ContainerUse = use
		})
	}
	booted := func(f *fleet) {
		h := f.Hosts["pve1"]
		h.ContainerLimits = 16 * gib
		h.ContainerUse = gib
		h.Uptime = time.Minute
	}

	inVLAN := each(func(h *plantest.Host) { h.Bridges[0].Networks[0].Vlan = 99 })
	sameSlot := shows(func(o *homelabv1.Observation) { o.PciDevices = []string{"0000:01:00.0"} })
	unreachableOwners := func(f *fleet) {
		f.answering["192.0.2.62"] = true
		f.shows = func(o *homelabv1.Observation) {
			o.ClusterVmids = append(o.ClusterVmids, &homelabv1.ClusterVmid{Vmid: 110, Node: "pve1", Type: "lxc", Name: "dns", Addresses: []string{"192.0.2.20"}})
			o.Storages = append(slices.Clone(o.Storages), &homelabv1.Storage{Name: "nas", Type: "nfs", Servers: []string{"192.0.2.21"}})
		}
	}
	at := func(ip string) string { return lan + "guests: {web: {networks: [{network: lan, ip: " + ip + "}]}}\n" }
	one := []int64{16}
	three := []int64{16, 16, 16}

	for _, c := range []struct {
		name         string
		memory       []int64
		before, text string // before is applied first
		change       func(*fleet)
		steps        string
		says, omits  string
	}{
		{name: "the host keeps a reserve", memory: one, text: lan + "guests: {web: {host: pve1, memory: 15G}}", says: "14.5 GiB free (of 16 GiB, 1.5 GiB for the host)"},
		{name: "a stated reserve replaces it", memory: one, text: lan + "hosts: {pve1: {reserve: {memory: 0}}}\nguests: {web: {memory: 16G}}", steps: "web@pve1", omits: "WARNING"},
		{name: "ZFS's cache", memory: one, text: lan + "guests: {web: {memory: 12G}}", change: each(func(h *plantest.Host) { h.ZFSCache = 4 * gib }), says: "5.5 GiB for the host"},
		{name: "a cache without a limit shrinks", memory: one, text: lan + "guests: {web: {memory: 12G}}", change: each(func(h *plantest.Host) { h.ZFSCache = 15 * gib }), steps: "web@pve1"},
		{name: "a guest that exists may use the reserve", memory: one, before: web, text: lan + "guests: {web: {memory: 15G}}", steps: "web@pve1", says: "WARNING : low memory: VMs and containers use 15 GiB of 16 GiB"},
		{name: "idle containers", memory: one, text: web, change: containers(gib), steps: "web@pve1", says: "WARNING : memory is overcommitted"},
		{name: "the warning is not repeated", memory: one, before: web, text: web, change: containers(gib), omits: "WARNING"},
		{
			name: "containers that may still be starting", memory: one, text: lan + "guests: {web: {host: pve1}}", says: "pve1 has just booted", omits: "correct",
			change: each(func(h *plantest.Host) {
				h.ContainerLimits = 16 * gib
				h.ContainerUse = gib
				h.Uptime = 7 * time.Minute
			}),
		},
		{name: "a host that has just booted is waited for", memory: one, text: web, change: booted, says: "wait until", omits: "REFUSED"},
		{name: "also for a share", memory: one, text: lan + "guests: {web: {memory: 50%}}", change: booted, says: "wait until", omits: "REFUSED"},
		{name: "a boot does not crowd servers", memory: three, text: lan + servers, change: booted, steps: "server-1@pve2 server-2@pve3", says: "server-3.host=pve1;"},
		{
			name: "nor does a pool that is not up yet", memory: three, text: lan + servers, steps: "server-1@pve2 server-2@pve3", says: "local-lvm is not active yet",
			change: func(f *fleet) {
				f.Hosts["pve1"].Uptime = time.Minute
				f.Hosts["pve1"].Storages[1].Active = plantest.No("off")
			},
		},
		{name: "busy containers", memory: one, text: web, change: containers(12 * gib), says: "2.5 GiB free (of 16 GiB, 1.5 GiB for the host, 12 GiB for other VMs and containers)"},
		{name: "programs on the host", memory: one, text: web, change: each(func(h *plantest.Host) { h.Programs = 13 * gib }), says: "11.5 GiB for other programs"},
		{
			name: "the numbers that fit one host", memory: one, text: lan + servers + workers, steps: "server-1@pve1 server-2@pve1 server-3@pve1",
			says: "all guests fit with guests.server.count: 1, guests.worker.memory: 3GiB\n",
		},
		{
			name: "the most constrained guest first", memory: []int64{32, 16, 16}, text: lan + servers + "  apps: {count: 2, memory: 8G}\n  media: {memory: 24G}",
			steps: "apps-1@pve2 apps-2@pve3 media@pve1 server-1@pve2 server-2@pve3 server-3@pve1",
		},
		{
			name: "beside a guest that grows", memory: []int64{16, 12}, before: web, text: lan + "guests: {web: {memory: 12G}, db: {memory: 8G}}",
			steps: "db@pve2 web@pve1", omits: "REFUSED",
		},
		{
			name: "in the memory of a guest that shrinks", memory: one, before: lan + "guests: {web: {count: 1, memory: 12G}}",
			text: lan + "guests: {web: {count: 2, memory: 6G}}", steps: "web-1@pve1 web-2@pve1", omits: "REFUSED",
		},
		{
			name: "the size at which one more fits", memory: one, before: lan + "guests: {web: {count: 1, memory: 12G}}",
			text: lan + "guests: {web: {count: 2, memory: 12G}}", says: "all guests fit with guests.web.memory: 7GiB\n",
		},
		{name: "growth within a GiB", memory: one, before: lan + "guests: {web: {disk: 8704M}}", text: lan + "guests: {web: {disk: 9G}}", steps: "web@pve1"},
		{
			name: "shared storage counts once", memory: three, text: lan + "guests: {db: {count: 3, disk: 80G}}", steps: "db-1@pve1", says: "guests.db.disk: 33GiB",
			change: each(func(h *plantest.Host) {
				h.Storages[1] = storage("san", "lvm", thick, 100*gib)
				h.Storages[1].Shared = true
			}),
		},
		{
			name: "linked clones on thick ZFS", memory: one, text: lan + "guests: {db: {count: 3}}", steps: "db-1@pve1 db-2@pve1 db-3@pve1", says: "can grow to 96 GiB, but its size is 40 GiB",
			change: each(func(h *plantest.Host) { h.Storages[1] = storage("tank", "zfspool", thick, 40*gib) }),
		},
		{name: "an overcommitted pool", memory: one, text: lan + "guests: {db: {count: 3, disk: 100G}}", steps: "db-1@pve1 db-2@pve1 db-3@pve1", says: "can grow to 300 GiB, but its size is 200 GiB"},
		{
			name: "a pool that is off", memory: one, text: web, says: "storage local-lvm is not active\nactivate local-lvm in Proxmox", omits: "storage.disks=",
			change: each(func(h *plantest.Host) {
				h.Storages[0].Content, h.Storages[1].Active = []string{"images"}, plantest.No("off")
			}),
		},
		{
			name: "an iSCSI target, another node's pool, and a NAS with snippets", memory: one, text: web, steps: "web@pve1",
			says: "pve1.storage.disks=local-lvm;\npve1.storage.images=local;\npve1.storage.snippets=local;",
			change: each(func(h *plantest.Host) {
				other := storage("local-zfs", "zfspool", thin, 0)
				nas := storage("nas", "nfs", thin, 900*gib)
				other.Active = plantest.No("no such pool")
				other.Assignment = homelabv1.Assignment_ASSIGNMENT_ALL_NODES
				nas.Path = "/mnt/pve/nas"
				nas.Shared = true
				nas.Content = []string{"images", "snippets"}
				h.Storages = append(h.Storages, storage("lun", "iscsi", thick, 0), other, nas)
			}),
		},
		{
			name: "a pool with full metadata", memory: three, text: web, steps: "web@pve2",
			change: func(f *fleet) { f.Hosts["pve1"].Storages[1].ThinPool = &homelabv1.ThinPool{MetadataPercent: 100} },
		},
		{name: "a resolver on the host", memory: one, text: web, change: shows(func(o *homelabv1.Observation) { o.DnsServers = nil }), steps: "web@pve1", says: "so the gateway 192.0.2.1 is used"},
		{name: "the hosts' resolver is the new guest", memory: one, text: at("192.0.2.2"), steps: "web@pve1", says: "lan.dns=192.0.2.2 192.0.2.1;", omits: "lan.dns=192.0.2.2;"},
		{
			name: "other guests do not change for it", memory: one, before: web, says: "networks: {lan: {dns: [192.0.2.2, 192.0.2.1]}}",
			text: lan + "guests: {web: {}, names: {networks: [{network: lan, ip: 192.0.2.2}]}}",
		},
		{name: "nor do stated servers", memory: one, text: strings.Replace(at("192.0.2.2"), "{range", "{dns: [192.0.2.2], range", 1), steps: "web@pve1", says: "add a DNS server to", omits: "lan.dns="},
		{name: "hosts in a VLAN", memory: three, text: web, change: inVLAN, steps: "web@pve1", says: "lan.vlan=99;"},
		{name: "an untagged guest stays so", memory: one, before: web, text: web, change: inVLAN, omits: "vlan"},
		{
			name: "a VLAN on a plain bridge", memory: one, text: web, says: "make the bridge VLAN-aware",
			change: each(func(h *plantest.Host) { h.Bridges[0].Networks[0].Vlan, h.Bridges[0].VlanAware = 99, plantest.No("") }),
		},
		{name: "a PCI address that all have", memory: three, text: lan + "guests: {gpu: {pci: ['01:00.0']}}", change: sameSlot, says: "set guests.gpu.host"},
		{name: "a USB port", memory: three, text: lan + "guests: {stick: {usb: ['1-2']}}", says: "a different device at USB port 1-2"},
		{name: "a member for each named host", memory: three, text: lan + "guests: {gpu: {count: 2, hosts: [pve2, pve3], pci: ['01:00.0']}}", change: sameSlot, steps: "gpu-1@pve2 gpu-2@pve3"},
		{name: "silent owners in the range", memory: one, text: web, change: unreachableOwners, steps: "web@pve1", says: "ip=192.0.2.22;"},
		{
			name: "a list with a CIDR", memory: one, text: "networks: {lan: {range: [192.0.2.64/31, 192.0.2.20-21, 192.0.2.7]}}\nguests: {web: {count: 3}}", change: unreachableOwners,
			steps: "web-1@pve1 web-2@pve1 web-3@pve1", says: "web-3.networks[0].ip=192.0.2.65;",
		},
		{
			name: "the pool of MetalLB", memory: one, steps: "s@pve1", says: "ip=192.0.2.30;",
			text: lan + "guests: {s: {k3s: {role: server}}}\nk3s:\n  manifests:\n    pool: |\n      apiVersion: metallb.io/v1beta1\n      kind: IPAddressPool\n" +
				"      metadata: {name: lan}\n      spec: {addresses: [192.0.2.20-192.0.2.29]}\n",
		},
		{
			name: "another range after a deletion", memory: one, before: web, text: strings.Replace(web, ".20-", ".40-", 1), steps: "web@pve1", says: "ip=192.0.2.40;",
			change: func(f *fleet) {
				rec := f.Records["web"]
				rec.Deleted = true
				f.Records["web"] = rec
				delete(f.Hosts["pve1"].VMs, rec.VMID)
			},
		},
		{
			name: "the room of guests that go", memory: one, before: lan + "guests: {old: {count: 3}}", text: lan + "guests: {old: {count: 1}, web: {}}",
			says: "to try again afterwards: hlctl apply",
		},
		{name: "the ip of a host", memory: one, text: at("192.0.2.11"), says: "192.0.2.11 is the address of host pve1"},
		{name: "the ip of a container", memory: one, text: at("192.0.2.20"), change: unreachableOwners, says: "is the address of container 110 (dns) on pve1"},
		{name: "an ip that answers", memory: one, text: at("192.0.2.62"), change: unreachableOwners, says: "is the address of the machine with MAC"},
		{name: "a change to such an ip", memory: one, before: at("192.0.2.61"), text: at("192.0.2.62"), change: unreachableOwners, says: "is the address of the machine with MAC"},
		{name: "an ip in use is not checked again", memory: one, before: web, text: at("192.0.2.20"), change: unreachableOwners, omits: "REFUSED"},
		{
			name: "a vip that answers", memory: one, text: lan + "k3s: {endpoint: {vip: 192.0.2.62}}\nguests: {s: {k3s: {role: server}}}", change: unreachableOwners,
			says: "k3s.endpoint.vip is the address of the machine with MAC",
		},
		{
			name: "a LAN in the network of pods", memory: one, text: "guests: {s: {k3s: {role: server}}}", says: "overlaps 10.42.0.0/23; a new cluster needs a different range, such as k3s: {config: {cluster-cidr: 10.52.0.0/16}}",
			change: each(func(h *plantest.Host) {
				h.Bridges[0].Networks[0] = &homelabv1.HostNetwork{Address: "10.42.0.5/23", Gateway: "10.42.0.1"}
			}),
		},
		{name: "an old CPU type", memory: one, text: lan + "guests: {web: {image: rocky-10, options: {cpu: x86-64-v2-AES}}}", says: "it needs x86-64-v3 or host"},
		{
			name: "an old CPU", memory: three, text: lan + "guests: {web: {image: rocky-10}, old: {image: rocky-9, host: pve1}}", steps: "old@pve1 web@pve3",
			change: shows(func(o *homelabv1.Observation) {
				o.Processor.Level = map[string]int32{"pve1": 2, "pve2": 2, "pve3": 3}[o.GetHost()]
			}),
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFreshFleet(t, c.memory...)
			if c.before != "" {
				f.apply(head + c.before)
			}
			if c.change != nil {
				c.change(f)
			}

			steps, reads := f.outcome(head + c.text)
			if steps != c.steps {
				t.Errorf("steps = %q, want %q:\n%s", steps, c.steps, reads)
			}
			expect.Contains(t, reads, c.says)
			if c.omits != "" && strings.Contains(reads, c.omits) {
				t.Errorf("want no %q, got:\n%s", c.omits, reads)
			}
		})
	}
}

func TestAssignedVLANIsKept(t *testing.T) {
	f := newFreshFleet(t, 16, 16, 16)
	for _, h := range f.Hosts {
		h.Bridges[0].Networks[0].Vlan = 99
	}
	f.apply(sevenLines)
	wantSettled(t, f.apply(sevenLines))
	expect.Equal(t, "VLAN", f.last.Networks["lan"].VLAN, 99)

	f.loseRecords()
	f.apply(sevenLines)
	expect.Equal(t, "places without records", describePlacement(f.last), spread)
	expect.Equal(t, "VLAN without records", f.last.Networks["lan"].VLAN, 99)
}

func TestRunningGuestIsRecreatedOnAHostThatIsFull(t *testing.T) {
	const text = head + lan + "guests: {web: {}}\n"
	f := newFreshFleet(t, 16)
	r := f.apply(text)
	f.Hosts["pve1"].ContainerLimits = 30 * gib
	f.Hosts["pve1"].ContainerUse = 14 * gib

	p := f.planOf(f.last, r, &assess.Operation{Kind: assess.OpRecreate, Guest: "web"})
	create := slices.IndexFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_CREATE })
	if create < 0 {
		t.Fatalf("want a creation, got the notes %v", p.GetNotes())
	}

	rec := f.Records["web"] // the run ends between the destruction and the creation
	rec.Recreating = true
	f.Records["web"] = rec
	delete(f.Hosts["pve1"].VMs, rec.VMID)
	if steps, reads := f.outcome(text); steps != "web@pve1" {
		t.Errorf("it is not created again:\n%s", reads)
	}
}

func TestAssignedValuesSurviveLostVMButNotDeletion(t *testing.T) {
	for deleted, want := range map[bool]string{true: "own 2 desktop", false: "ubuntu-24.04 1 laptop"} {
		f := newFreshFleet(t, 16)
		f.apply(head + lan + "guests: {web: {cpus: 1}}")
		rec := f.Records["web"]
		rec.Deleted = deleted
		f.Records["web"] = rec
		delete(f.Hosts["pve1"].VMs, rec.VMID)
		f.keys = []string{strings.Replace(laptop, "laptop", "desktop", 1)}
		sp, _ := f.resolve(head + lan + "guests: {web: {}}\nimages: {own: {url: 'https://example.org/own.img'}}")
		g := sp.Guests["web"]
		if got := fmt.Sprintf("%s %d %s", g.Image, g.CPUs, strings.Fields(g.SSHKeys[0])[2]); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestExplicitSubnetGetsAndKeepsResolverOfAnotherHost(t *testing.T) {
	const text = head + "networks: {lan: {subnet: 192.0.2.0/24, gateway: 192.0.2.1}}\nguests: {web: {host: pve1, networks: [{network: lan, ip: 192.0.2.60}]}}"
	f := newFreshFleet(t, 16, 16)
	f.shows = func(o *homelabv1.Observation) {
		if o.GetHost() == "pve1" {
			o.DnsServers = nil
		}
	}

	f.apply(text)
	wantSettled(t, f.apply(text))
	expect.Equal(t, "DNS", fmt.Sprint(f.last.Networks["lan"].DNS), "[192.0.2.2]")
}

func TestBridgeThatIsInAVLANIsNotTaggedAgain(t *testing.T) {
	const tagged = head + "networks: {lan: {vlan: 10, subnet: 192.0.2.0/24}}\n"
	for _, text := range []string{
		tagged + "guests: {web: {}}",
		tagged + "guests: {web: {host: pve1}}",
		head + "networks: {lan: {vlan: 10, range: 192.0.2.20-49}}\nguests: {web: {}}",
	} {
		f := newFreshFleet(t, 16)
		f.Hosts["pve1"].Bridges[0].Ports = []string{"eno1.10"}
		steps, reads := f.outcome(text)
		expect.Equal(t, "steps for "+text, steps, "")
		expect.Contains(t, reads, "remove networks.lan.vlan")
	}

	f := newFreshFleet(t, 16)
	f.apply(tagged + "guests: {web: {}}")
	f.Hosts["pve1"].Bridges[0].Ports = []string{"eno1.10"}
	delete(f.Hosts["pve1"].VMs, f.Records["web"].VMID)
	if steps, reads := f.outcome(tagged + "guests: {web: {}}"); steps != "web@pve1" {
		t.Errorf("a guest that had the tag is not repaired:\n%s", reads)
	}
}
