package resolve_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

const (
	sevenLines = head + lan + servers + workers
	spread     = "server-1:pve1.20 server-2:pve2.21 server-3:pve3.22 worker-1:pve1.23 worker-2:pve2.24 worker-3:pve3.25"
)

func pool(name string) *homelabv1.Storage {
	return &homelabv1.Storage{Name: name, Type: "zfspool", Content: []string{"images"}, Active: plantest.Yes(), SpaceKnown: plantest.Yes(), FreeBytes: 1 << 40}
}

func TestSevenLinesBecomeACompleteSpec(t *testing.T) {
	f := newFleet(t, 3)
	f.Hosts["pve2"].Storages = append(f.Hosts["pve2"].Storages, pool("tank"))
	f.apply(sevenLines)
	expect.Equal(t, "places", describePlacement(f.last), spread)

	n := f.last.Networks["lan"]
	g := f.last.Guests["worker-2"]
	got := fmt.Sprint(n.Subnet, n.Gateway, n.DNS, f.last.VMIDs, " ", f.last.K3s.Version, f.last.Hosts["pve2"].Bridges, f.last.Hosts["pve2"].Storages,
		g.Image, " ", g.User, " ", g.CPUs, g.Memory, " ", spec.FormatSize(g.Disk), " ", len(g.SSHKeys))
	if want := "192.0.2.0/24 192.0.2.1 [192.0.2.2] 200-8999 v1.35.0+k3s1map[lan:vmbr0] map[disks:tank images:local snippets:local]ubuntu-24.04 ubuntu 2 8GiB 32GiB 1"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}

	wantSettled(t, f.apply(sevenLines))
	expect.None(t, "steps after a second apply", f.Plan().GetSteps())
	expect.Equal(t, "members", len(f.Nodes), 6)

	text, err := f.last.Resolved([]byte(sevenLines), nil)
	if err != nil {
		t.Fatalf("Resolved: %v", err)
	}
	if again, _ := f.mustResolve(string(text)); plan.SpecDigest(again) != plan.SpecDigest(f.last) {
		t.Errorf("want the resolved text to be the same Spec, got:\n%s", text)
	}
}

func TestChoicesForANewFleet(t *testing.T) {
	const web = "guests:\n  web: {count: 2}\n"
	for _, c := range []struct {
		name, text   string
		change       func(*fleet)
		places, said string
	}{
		{name: "no network at all is DHCP", text: web, places: "web-1:pve1.dhcp web-2:pve2.dhcp"},
		{name: "a subnet without a range is DHCP", text: "networks: {lan: {subnet: 192.0.2.0/24}}\n" + web, places: "web-1:pve1.dhcp web-2:pve2.dhcp"},
		{
			name: "an override", text: lan + web + "  web-1: {host: pve3, networks: [{network: lan, ip: 192.0.2.20}]}\n  db: {hosts: [pve2, pve3], networks: [{network: lan, ip: dhcp}]}\n",
			places: "db:pve2.dhcp web-1:pve3.20 web-2:pve1.21",
		},
		{name: "a hosts section has only its hosts", text: lan + "hosts: {pve2: {}}\n" + web, places: "web-1:pve2.20 web-2:pve2.21"},
		{
			name: "addresses of others are left out", text: "networks: {lan: {range: 192.0.2.0-20}}\nk3s: {endpoint: {vip: 192.0.2.4}}\nguests:\n  web: {count: 8}\n",
			change: func(f *fleet) {
				f.answering["192.0.2.3"] = true
				f.answering["192.0.2.6"] = true
			},
			places: "web-1:pve1.5 web-2:pve2.7 web-3:pve3.8 web-4:pve1.9 web-5:pve2.10 web-6:pve3.14 web-7:pve1.15 web-8:pve2.16",
		},
		{
			name: "a full range", text: "networks: {lan: {range: 192.0.2.20-21}}\n" + web, change: func(f *fleet) { f.answering["192.0.2.20"] = true },
			places: "web-1:pve1.21",
			said:   "REFUSED web-2: no address of 192.0.2.20-192.0.2.21 is free; other machines are using 192.0.2.20\nwiden networks.lan.range in homelab.yaml:3, then: hlctl plan",
		},
		{
			name: "nothing fits", text: lan + "guests:\n  ai: {memory: 48G, cpus: 12, disk: 500G, pci: ['0000:01:00.0'], hosts: [pve1, pve2]}\n",
			change: func(f *fleet) {
				f.Hosts["pve1"].MemoryBytes = 32 << 30
				f.Hosts["pve2"].CPUs = 8
				f.Hosts["pve2"].Storages[0].FreeBytes = 100 << 30
			},
			said: "REFUSED ai: the guest does not fit on any host\n  pve1: 48 GiB of memory needed, 30.5 GiB free (of 32 GiB, 1.5 GiB for the host); PCI device 0000:01:00.0 is not known to exist\n" +
				"  pve2: 12 CPUs needed, 8 allowed; PCI device 0000:01:00.0 is not known to exist; 500 GiB needed on local, 100 GiB free\n" +
				"change guests.ai in homelab.yaml:6, free up resources, or add a host, then: hlctl plan",
		},
		{
			name: "mappings and a hook script",
			text: lan + "guests:\n  ai: {pci: [mapping=gpu], usb: [mapping=zigbee], options: {virtiofs0: media}, hookscript: 'nas:snippets/a.sh', hosts: [pve1]}\n",
			said: "REFUSED ai: the guest does not fit on any host\n  pve1: hook script nas:snippets/a.sh is missing or not executable; PCI mapping gpu has no entry; " +
				"USB mapping zigbee has no entry; directory mapping media has no entry\nchange guests.ai in homelab.yaml:6, free up resources, or add a " +
				"host, then: hlctl plan",
		},
		{
			name: "a data disk needs its storage", text: lan + "guests:\n  nas: {dataDisks: [{size: 1G, storage: tank}]}\n",
			change: func(f *fleet) { f.Hosts["pve3"].Storages = append(f.Hosts["pve3"].Storages, pool("tank")) }, places: "nas:pve3.20",
		},
		{
			name: "a server waits for a host that is off", text: lan + servers + "  worker: {count: 1, k3s: {role: agent}}\n", change: func(f *fleet) { f.Hosts["pve3"].Off = true },
			places: "server-1:pve1.20 server-2:pve2.21 worker-1:pve1.22",
			said: "SKIPPED server-3: waiting for pve3, because every other suitable host already has a server\npve3: host unreachable since 13:58 (4 min)\n" +
				"to place the guest without that host, list the other hosts in guests.server.hosts",
		},
		{
			name: "a host that is off may fit later", text: "networks: {lan: {subnet: 192.0.2.0/24}}\nhosts: {pve1: {}, pve2: {enabled: false}, pve3: {}}\nguests:\n  web: {hosts: [pve1, pve2]}\n",
			change: func(f *fleet) { f.Hosts["pve1"].Off = true },
			said: "SKIPPED web: the guest does not fit on any host\n  pve1: host unreachable since 13:58 (4 min)\n  pve2 has enabled: false\n" +
				"change guests.web in homelab.yaml:6, free up resources, or add a host, then: hlctl plan",
		},
		{
			name: "agents wait for a server", text: lan + "guests:\n  server: {hosts: [pve3], k3s: {role: server}}\n  worker: {k3s: {role: agent}}\n",
			change: func(f *fleet) { f.Hosts["pve3"].Storages[0].Content = []string{"snippets"} },
			said: "REFUSED server: the guest does not fit on any host\n  pve3: no active storage allows the content type images\n" +
				"change guests.server in homelab.yaml:6, free up resources, or add a host, then: hlctl plan\nSKIPPED worker: the worker is not created, because no server could be placed yet",
		},
		{
			name: "two pools", text: lan + web, change: func(f *fleet) {
				f.Hosts["pve2"].Storages = append(f.Hosts["pve2"].Storages, pool("tank"), pool("fast"))
			},
			said: "pve2 has 2 storages for disks: fast, tank\n  add this line to homelab.yaml, and correct it where needed:\n  hosts: {pve1: {}, pve2: {storage: {disks: fast}}, pve3: {}}",
		},
		{
			name: "two bridges", text: lan + "hosts: {pve1: {}}\n" + web,
			change: func(f *fleet) {
				f.Hosts["pve1"].Bridges = append(f.Hosts["pve1"].Bridges, &homelabv1.Bridge{Name: "vmbr1", Networks: []*homelabv1.HostNetwork{{Address: "192.0.2.5/24"}}})
			},
			said: "pve1 has 2 bridges for network lan: vmbr0, vmbr1\n  set hosts.pve1.bridges.lan in homelab.yaml, for example: hosts: {pve1: {bridges: {lan: vmbr0}}}",
		},
		{
			name: "hosts in two subnets", text: web,
			change: func(f *fleet) {
				f.Hosts["pve2"].Bridges[0].Networks[0] = &homelabv1.HostNetwork{Address: "198.51.100.2/24", Gateway: "198.51.100.1"}
			},
			said: "network lan could be 192.0.2.0/24 (vmbr0 on pve1) or 198.51.100.0/24 (vmbr0 on pve2)\n" +
				"  set networks.lan.subnet in homelab.yaml, for example: networks: {lan: {subnet: 192.0.2.0/24}}",
		},
		{
			name: "a VLAN without a host in it", text: "networks: {iot: {subnet: 198.51.100.0/24, vlan: 20, range: 198.51.100.7-9}}\nguests:\n  s: {k3s: {role: server}}\n",
			said: "k3s needs a default route, and no host has a gateway in network iot\n  set networks.iot.gateway in homelab.yaml:3, for example: networks: {iot: {gateway: 198.51.100.1}}",
		},
		{
			name: "a host that the fleet lacks", text: lan + "guests:\n  web: {host: pve9}\n",
			said: "homelab.yaml:6: there is no host pve9; the fleet has pve1, pve2, pve3\n  correct the name, or add the host: hlctl hosts add root@ADDRESS",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFleet(t, 3)
			if c.change != nil {
				c.change(f)
			}

			sp, r := f.resolve(head + c.text)
			if diff := cmp.Diff(c.said, questionsAndNotes(r)); diff != "" {
				t.Errorf("questions and notes (-want +got):\n%s", diff)
			}
			if sp != nil && describePlacement(sp) != c.places {
				t.Errorf("places: %s\nwant:   %s", describePlacement(sp), c.places)
			}
		})
	}
}

func TestPlacementAfterAnEditOfARunningCluster(t *testing.T) {
	for _, c := range []struct {
		name, text string
		change     func(*fleet)
		places     string
	}{
		{name: "another range", text: strings.Replace(sevenLines, ".20-", ".40-", 1), places: spread},
		{name: "no networks", text: head + servers + workers, places: spread},
		{name: "no range", text: head + "networks: {lan: {subnet: 192.0.2.0/24}}\n" + servers + workers, places: spread},
		{name: "a hosts section that lacks their hosts", text: sevenLines + "hosts: {pve1: {}}\n", places: spread},
		{name: "a higher count", text: head + lan + servers + strings.Replace(workers, "3", "4", 1), change: func(f *fleet) { f.addHost() }, places: spread + " worker-4:pve4.26"},
		{name: "hosts without its host", text: sevenLines + "  worker-1: {hosts: [pve2]}\n", places: strings.Replace(spread, "pve1.23", "pve2.23", 1)},
		{name: "a renamed count", text: head + lan + servers + "  zone: {count: 3, was: worker, k3s: {role: agent}}\n", places: strings.ReplaceAll(spread, "worker", "zone")},
		{name: "a renamed network", text: strings.Replace(sevenLines, "lan:", "home:", 1), places: spread},
		{
			name: "a removed host", text: sevenLines, change: func(f *fleet) {
				f.addHost()
				f.Hosts["pve3"].Off = true
				f.removed["pve3"] = true
			},
			places: strings.ReplaceAll(spread, "pve3", "pve4"),
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFleet(t, 3)
			f.apply(sevenLines)
			if c.change != nil {
				c.change(f)
			}

			sp, r := f.mustResolve(c.text)
			expect.Equal(t, "places", describePlacement(sp), c.places)
			expect.Equal(t, "surplus guests", len(r.Surplus), 0)
			expect.Equal(t, "has a gateway", sp.Networks[sp.NetworkNames()[0]].Gateway.IsValid(), true)
		})
	}
}

func TestReasonForAMoveNamesTheHostsKey(t *testing.T) {
	f := newFleet(t, 3)
	f.apply(sevenLines)

	_, r := f.mustResolve(sevenLines + "  worker-1: {hosts: [pve2]}\n")
	expect.Contains(t, fmt.Sprint(r.New), "moves to pve2, because the guest's hosts key does not list pve1")
}

func TestExistingGuestsJoinACountUnchanged(t *testing.T) {
	f := newFleet(t, 3)
	f.apply(head + "networks: {lan: {subnet: 192.0.2.0/24}}\nk3s: {version: v1.34.2+k3s1}\ndefaults: {image: debian-13, networks: [lan], cpus: 3, disk: 9G}\nguests:\n" +
		"  k3s-1: {host: pve3, memory: 2G, networks: [{network: lan, ip: 192.0.2.77}], k3s: {role: server}}\n  k3s-2: {host: pve3, k3s: {role: agent}}\n")
	f.keys = nil
	f.version = "v1.34.2+k3s1"

	r := f.apply(head + lan + "guests:\n  k3s: {count: 2, k3s: {role: agent}}\n  k3s-1: {k3s: {role: server}}\n")
	g := f.last.Guests["k3s-1"]
	expect.Equal(t, "places", describePlacement(f.last), "k3s-1:pve3.77 k3s-2:pve3.dhcp")
	expect.Equal(t, "user", g.User, "debian")
	expect.Equal(t, "memory", g.Memory.String(), "2GiB")
	expect.Equal(t, "version", f.last.K3s.Version, "v1.34.2+k3s1")
	expect.Equal(t, "SSH keys", len(g.SSHKeys), 1)
	expect.None(t, "new choices", r.New)
}

func TestExplicitValueThatNeverTookEffectIsNotKept(t *testing.T) {
	f := newFleet(t, 3)
	f.apply(sevenLines)
	before := plan.SpecDigest(f.last)
	typo := sevenLines + "  worker-1: {host: pve2, cpus: 99, disk: 2G, networks: [{network: lan, ip: 192.0.2.99}]}\n  server-1: {memory: 1T}\n"
	f.last, _ = f.resolve(typo)
	f.written = f.parse(typo)
	if sp, _ := f.mustResolve(sevenLines); plan.SpecDigest(sp) != before {
		t.Errorf("want the Spec from before the typo, got %s with worker-1 as %+v", describePlacement(sp), sp.Guests["worker-1"])
	}
}

func TestUserOfAnotherImageIsChosenOnce(t *testing.T) {
	f := newFleet(t, 1)
	f.apply(head + "guests:\n  web: {}\n")
	const debian = head + "guests:\n  web: {image: debian-13}\n"
	if r := f.apply(debian); !strings.Contains(fmt.Sprint(r.New), `"debian"`) {
		t.Errorf("the first apply chooses %v", r.New)
	}
	wantSettled(t, f.apply(debian))
	expect.Equal(t, "user", f.last.Guests["web"].User, "debian")
}

func TestImageThatLeftTheSpecStaysAssigned(t *testing.T) {
	const guests = "guests:\n  web: {user: me}\n"
	f := newFleet(t, 1)
	f.apply(head + "images: {own: {url: 'file:/srv/own.img'}}\n" + guests)
	expect.Equal(t, "uses a removed image", f.last.UsesRemovedImage(f.last.Guests["web"]), false)

	f.apply(head + guests)
	expect.Equal(t, "image", f.last.Guests["web"].Image, "own")
	expect.Equal(t, "uses a removed image", f.last.UsesRemovedImage(f.last.Guests["web"]), true)
}

func TestServersUnderAnotherNameAreNotCreatedBesideTheCluster(t *testing.T) {
	f := newFleet(t, 3)
	f.apply(sevenLines)
	_, r := f.resolve(strings.Replace(sevenLines, "  server:", "  servers:", 1))
	expect.Contains(t, questionsAndNotes(r), "for example: guests: {servers: {was: server}}")
}

func TestLowerCountNamesItsSurplus(t *testing.T) {
	f := newFleet(t, 3)
	f.apply(sevenLines + "  worker-db: {}\n")
	_, r := f.resolve(head + lan + servers + strings.Replace(workers, "3", "1", 1))
	if diff := cmp.Diff(map[string]string{"worker-2": "the count of worker is now 1", "worker-3": "the count of worker is now 1"}, r.Surplus); diff != "" {
		t.Errorf("surplus (-want +got):\n%s", diff)
	}

	_, r = f.resolve(head + lan + servers + "  node: {count: 1, was: worker, k3s: {role: agent}}\n  worker-2: {k3s: {role: agent}}\n")
	if diff := cmp.Diff(map[string]string{"worker-3": "the count of node is now 1"}, r.Surplus); diff != "" {
		t.Errorf("surplus after a rename (-want +got):\n%s", diff)
	}
}

func TestDeletedGuestReturnsToHostThatRetainsItsDisks(t *testing.T) {
	for _, entry := range []string{"", ", keep: 0, dataDisks: [{size: 1G}]"} {
		f := newFleet(t, 3)
		text := func(count int) string {
			return head + lan + fmt.Sprintf("guests:\n  db: {count: %d%s}\n", count, entry)
		}
		f.apply(text(2))
		f.apply(text(1))
		delete(f.Records, "db-2")
		f.addHost().MemoryBytes = 1 << 40
		sp, _ := f.mustResolve(text(2))
		expect.Equal(t, "host of db-2"+entry, sp.Guests["db-2"].Host, "pve2")
	}
}

func TestLostRecordsAndAHostThatIsOffEndInAQuestion(t *testing.T) {
	f := newFleet(t, 3)
	f.apply(sevenLines)
	f.loseRecords()
	f.Hosts["pve3"].Off = true
	f.Hosts["pve3"].LastSeen = nil
	sp, r := f.resolve(sevenLines)
	expect.Equal(t, "the Spec is complete", sp != nil, false)
	expect.Contains(t, questionsAndNotes(r), "the values assigned to worker-3 can only be read from its VM, but pve3 does not report that VM")
}

func TestMissingGuestsMayBeOnUnknownHostAfterLostRecords(t *testing.T) {
	for pve, want := range map[string]string{
		"lab": "the values assigned to server-3 can only be read from its VM, but pve3 does not report that VM",
		"": "no host reports a VM of server-3, worker-3\n  power on all hosts; if there are no other hosts, list the hosts as shown below for one apply\n" +
			"  add this line to homelab.yaml, and correct it where needed:\n  hosts: {pve1: {}, pve2: {}}",
	} {
		f := newFleet(t, 3)
		for _, h := range f.Hosts {
			h.PVE = pve
		}
		f.apply(sevenLines)
		f.loseRecords()
		in := f.input(f.parse(sevenLines))
		delete(in.Hosts, "pve3")
		if got := questionsAndNotes(f.resolveUntilDone(in)); !strings.Contains(got, want) {
			t.Errorf("PVE cluster %q: %s", pve, got)
		}
	}
}

func TestGuestReturnsToTheSpecWhileItsHostIsOff(t *testing.T) {
	f := newFleet(t, 3)
	f.apply(sevenLines)
	f.loseRecords()
	f.apply(head + lan + servers)
	f.Hosts["pve3"].Off = true
	sp, _ := f.mustResolve(sevenLines)
	expect.Equal(t, "places", describePlacement(sp), spread)
}

func TestDataDiskKeepsItsSlot(t *testing.T) {
	for _, c := range []struct{ before, after, want string }{
		{"{size: 1G}, {size: 2G}", "{size: 2G}, {size: 1G}", "scsi2 scsi1"},
		{"{size: 1G}, {size: 2G}", "{size: 2G}", "scsi2"},
		{"{size: 1G}, {size: 2G}", "{size: 3G}, {size: 1G}", "scsi2 scsi1"},
		{"{size: 1G}", "{size: 5G}, {size: 1G}, {size: 1G, slot: scsi2}", "scsi3 scsi1 scsi2"},
		{"{size: 1G}, {size: 1G}", "{size: 1G}, {size: 1G}, {size: 1G}", "scsi1 scsi2 scsi3"},
		{"{size: 1G, slot: scsi7}", "{size: 1G}", "scsi7"},
		{"{size: 1G}, {size: 1G}", "{size: 1G}", ""},
		{"{size: 1G}, {size: 2G}", "{size: 3G}, {size: 4G}", ""},
	} {
		f := newFleet(t, 1)
		f.apply(head + "guests:\n  db: {dataDisks: [" + c.before + "]}\n")
		sp, r := f.resolve(head + "guests:\n  db: {dataDisks: [" + c.after + "]}\n")

		edit := c.before + " to " + c.after
		asks := strings.Contains(questionsAndNotes(r), "cannot match the data disks of db to the Spec")
		expect.Equal(t, edit+": slots", slotsOf(sp, "db"), c.want)
		expect.Equal(t, edit+": asks for the slots", asks, c.want == "")
	}
}

func TestRemovedDataDiskIsRecognisedByItsMount(t *testing.T) {
	const (
		data  = "{size: 4G, mount: /data}"
		logs  = "{size: 4G, mount: /logs}"
		grown = "{size: 8G, mount: /data}"
	)
	db := func(count int, disks ...string) string {
		return fmt.Sprintf("  db: {count: %d, keep: 0, dataDisks: [%s]}\n", count, strings.Join(disks, ", "))
	}
	old := strings.NewReplacer("db:", "old:").Replace

	for _, c := range []struct {
		name    string
		applied []string
		lost    bool
		then    string
		want    string // the slots of db-2; empty for a question
	}{
		{name: "the others grew meanwhile", applied: []string{db(2, data), db(1, data), db(1, grown, logs)}, then: db(2, logs, grown), want: "scsi2 scsi1"},
		{name: "equal sizes", applied: []string{db(2, data, logs), db(1, data, logs), db(1, data, logs)}, then: db(2, logs, data), want: "scsi2 scsi1"},
		{name: "the guest left the Spec", applied: []string{db(2, data, logs), "  web: {}\n", "  web: {}\n"}, then: db(2, logs, data), want: "scsi2 scsi1"},
		{name: "only the disk left", applied: []string{db(2, data), db(2), db(2)}, then: db(2, grown), want: "scsi1"},
		{name: "another folder gets another disk", applied: []string{db(2, data), db(2)}, then: db(2, logs), want: "scsi2"},
		{name: "only the mount changes", applied: []string{db(2, data)}, then: db(2, logs), want: "scsi1"},
		{name: "mount and size both differ", applied: []string{db(2, grown)}, then: db(2, "{size: 16G, mount: /logs}")},
		{name: "a rename meanwhile", applied: []string{old(db(2, data, logs)), old(db(1, data, logs))}, then: strings.Replace(db(2, logs, data), "count", "was: old, count", 1), want: "scsi2 scsi1"},
		{name: "lost records", applied: []string{db(2, data), db(1, data)}, lost: true, then: db(2, data), want: "scsi1"},
		{name: "lost records and two candidates", applied: []string{db(2, data), db(1, data)}, lost: true, then: db(2, grown, logs)},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFleet(t, 1)
			for _, guests := range c.applied {
				f.apply(head + "hosts: {pve1: {}}\nguests:\n" + guests)
			}
			if c.lost {
				f.loseRecords()
			}

			sp, r := f.resolve(head + "hosts: {pve1: {}}\nguests:\n" + c.then)
			asks := strings.Contains(questionsAndNotes(r), "cannot match the data disks of db-2 to the Spec")
			expect.Equal(t, "slots", slotsOf(sp, "db-2"), c.want)
			expect.Equal(t, "asks for the slots", asks, c.want == "")
		})
	}
}

func slotsOf(sp *spec.Spec, guest string) string {
	var slots []string
	if sp != nil {
		for _, d := range sp.Guests[guest].DataDisks {
			slots = append(slots, d.Slot)
		}
	}
	return strings.Join(slots, " ")
}

func TestHostsSectionHidesNoVMAfterLostRecords(t *testing.T) {
	for _, pve := range []string{"lab", ""} {
		f := newFleet(t, 3)
		for _, h := range f.Hosts {
			h.PVE = pve
		}
		f.apply(sevenLines)
		f.loseRecords()
		sp, _ := f.mustResolve(sevenLines + "hosts: {pve1: {}}\n")
		expect.Equal(t, fmt.Sprintf("places in PVE cluster %q", pve), describePlacement(sp), spread)
	}
}

func TestRenamedGuestInheritsNothingFromADeletedGuest(t *testing.T) {
	for _, deleted := range []bool{true, false} { // with hlctl, or in Proxmox
		f := newFleet(t, 3)
		f.apply(head + lan + "guests:\n  db: {count: 3}\n  db-2: {cpus: 7}\n")
		rec := f.Records["db-2"]
		rec.Deleted = deleted
		f.Records["db-2"] = rec
		delete(f.Hosts[rec.Host].VMs, rec.VMID)

		sp, r := f.mustResolve(head + lan + "guests:\n  db: {count: 2}\n  db-2: {was: db-3}\n")
		name := fmt.Sprintf("deleted %t: ", deleted)
		expect.Equal(t, name+"places", describePlacement(sp), "db-1:pve1.20 db-2:pve3.22")
		expect.Equal(t, name+"inherits the CPUs", sp.Guests["db-2"].CPUs == 7, false)
		expect.Equal(t, name+"surplus guests", len(r.Surplus), 0)
		expect.None(t, name+"new choices", r.New)
	}
}

func TestGuestsThatRemainOnAnUnlistedHostAreNotedOnce(t *testing.T) {
	const web = "guests:\n  web: {count: 2}\n"
	f := newFleet(t, 2)
	f.apply(head + lan + "hosts: {pve1: {}, pve2: {}}\n" + web)

	f.addHost()
	swapped := head + lan + "hosts: {pve1: {}, pve3: {}}\n" + web
	expect.Contains(t, questionsAndNotes(f.apply(swapped)), "web-2: the guest remains on pve2", "defaults.hosts")
	wantSettled(t, f.apply(swapped))
}

func TestGuestThatFitsNowhereNamesTheUnlistedHosts(t *testing.T) {
	f := newFleet(t, 3)
	f.Hosts["pve1"].CPUs = 2

	_, result := f.resolve(head + lan + "hosts: {pve1: {}}\nguests:\n  web: {cpus: 4}\n")
	expect.Contains(t, questionsAndNotes(result), "to use pve2 and pve3, extend the hosts section of the Spec")
}
