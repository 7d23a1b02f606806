package spec

import (
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

const countedGuests = `apiVersion: homelab/v1
name: home
vmids: 200-299
networks: {lan: {subnet: 192.0.2.0/24, gateway: 192.0.2.1}}
hosts:
  pve1: {bridges: {lan: vmbr0}, storage: {disks: tank, fast: nvme, images: local, snippets: local}}
  pve2: {bridges: {lan: vmbr0}, storage: {disks: nvme, images: local, snippets: local}}
k3s: {version: v1.35.0+k3s1, agents: {labels: {role: work}}}
defaults: {image: debian-13, cpus: 2, memory: 4G, disk: 9G, networks: [lan], tags: [one]}
guests:
  server: {k3s: {role: server}}
  worker:
    count: 4
    was: old
    cloudInit: {packages: [jq]}
    dataDisks: [{size: 1G, storage: nvme, mount: /srv/data}]
    k3s: {role: agent, labels: {size: small}, taints: ["a=b:NoSchedule"]}
  worker-3: {memory: 8G}
`

func completeCounted(t *testing.T, change func(map[string]GuestChoice)) (*Spec, Faults) {
	t.Helper()
	short, faults := Parse("homelab.yaml", []byte(countedGuests))
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}
	guests := map[string]GuestChoice{
		"server":   {Host: "pve1"},
		"worker-1": {Host: "pve1", IPs: []string{"192.0.2.21/24"}, Slots: []string{"scsi1"}},
		"worker-2": {Host: "pve2", IPs: []string{"dhcp"}, Slots: []string{"scsi2"}},
		"worker-3": {Host: "pve1", IPs: []string{"192.0.2.23/24"}, Slots: []string{"scsi1"}},
		"worker-4": {Host: "pve2", IPs: []string{"192.0.2.24/24"}, Slots: []string{"scsi1"}},
	}
	change(guests)
	return short.Complete(&Choices{Guests: guests, Images: map[string]ImageChoice{"debian-13": {URL: "https://example.org/d.qcow2", Checksums: "https://example.org/SUMS"}}})
}

func TestCountEqualsGuestsWrittenOut(t *testing.T) {
	counted, faults := completeCounted(t, func(map[string]GuestChoice) {})
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}

	text, err := counted.Resolved([]byte(countedGuests), nil)
	if err != nil {
		t.Fatalf("Resolved: %v", err)
	}
	expect.DeepEqual(t, "guests", counted.Guests, mustParse(t, text).Guests)
}

func TestResolvedPoolStillPassesChangesToItsGuests(t *testing.T) {
	counted, faults := completeCounted(t, func(map[string]GuestChoice) {})
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}
	text, err := counted.Resolved([]byte(countedGuests), nil)
	if err != nil {
		t.Fatalf("Resolved: %v", err)
	}

	for _, ofPool := range []string{"size: small", "role: agent", "was:"} {
		expect.Equal(t, "occurrences of "+ofPool, strings.Count(string(text), ofPool), 1)
	}
	expect.Equal(t, "host of worker-2", mustParse(t, text).Guests["worker-2"].Host, "pve2")
}

func TestFaultOfOneCountedGuestIsNotCopiedOrLost(t *testing.T) {
	_, faults := completeCounted(t, func(guests map[string]GuestChoice) {
		guests["worker-2"].IPs[0] = "192.0.2.1/24"
		guests["worker-4"].Slots[0] = "scsi0"
	})

	var got []string
	for _, f := range faults {
		got = append(got, f.Path)
	}
	slices.Sort(got)
	expect.DeepEqual(t, "paths of the faults", got, []string{"guests.worker-2.networks[0].ip", "guests.worker-4.dataDisks[0].slot"})
}
