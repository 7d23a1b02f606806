package fleet

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
)

func testSigner(t *testing.T) Signer {
	t.Helper()
	key, err := mark.NewKey([]byte("0123456789abcdef0123456789abcdef"))
	if err != nil {
		t.Fatal(err)
	}
	return NewSigner(fleettest.Name, key)
}

func TestGuestWantCombinesSpecAndRecord(t *testing.T) {
	text := strings.Replace(string(fleettest.Spec(4)), "    vmid: 201\n", "    vmid: 201\n    memory: 30%\n    firmware: ovmf\n    machine: q35\n    pci: [\"0000:b3:00.0,pcie=1\"]\n", 1)
	sp := fleettest.Parse(t, []byte(text))
	rec := records.Guest{Name: "k3s-1", Host: "pve1", VMID: 201, UUID: "u-1", Generation: 2, MACs: []string{"BC:24:11:00:00:01"}, MemoryBytes: 5 << 30, HostKeys: []string{"ssh-ed25519 A"}}

	want, err := testSigner(t).GuestWant(sp, rec)
	if err != nil {
		t.Fatal(err)
	}

	h := want.GetHardware()
	nic := h.GetNics()[0]
	generation, err := mark.Verify(testSigner(t).Key, fleettest.Name, "k3s-1", 201, "u-1", want.GetIdentity().GetMark())
	if err != nil {
		t.Fatalf("Verify: %v", err)
	}

	for field, c := range map[string]struct{ got, want any }{
		"memory":              {h.GetMemoryBytes(), int64(5 << 30)},
		"firmware":            {h.GetFirmware(), homelabv1.Firmware_FIRMWARE_OVMF},
		"PCI devices":         {len(h.GetPci()), 1},
		"MAC":                 {nic.GetMac(), rec.MACs[0]},
		"address":             {nic.GetAddress(), "10.0.0.11/24"},
		"gateway":             {nic.GetGateway(), "10.0.0.1"},
		"bridge":              {nic.GetBridge(), "vmbr0"},
		"subnet":              {nic.GetSubnet(), fleettest.Subnet},
		"generation":          {generation, int32(2)},
		"has an image digest": {want.GetImage().GetSha256() != "", true},
		"has k3s":             {want.GetK3S(), true},
		"Node name":           {want.GetNodeName(), "k3s-1"},
		"images storage":      {want.GetImagesStorage(), "local"},
	} {
		if c.got != c.want {
			t.Errorf("%s = %v, want %v", field, c.got, c.want)
		}
	}
}

func TestEveryServerGetsTheSameNames(t *testing.T) {
	text := strings.Replace(string(fleettest.Spec(4)), "k3s: {version: v1.35.0+k3s1}", "k3s: {version: v1.35.0+k3s1, endpoint: 10.0.0.5, config: {disable: [servicelb], write-kubeconfig-mode: \"0644\", tls-san: [k3s.homelab]}}", 1)
	sp := fleettest.Parse(t, []byte(text))

	var names []string
	for _, guest := range []string{"k3s-1", "k3s-2", "k3s-4"} {
		want, err := K3sWant(sp, sp.Guests[guest], &homelabv1.ClusterRecord{CaHash: "abc"})
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, fmt.Sprint(want.GetTlsSans()))
		if line := `write-kubeconfig-mode: "0644"`; !strings.Contains(want.GetConfigYaml(), line) {
			t.Errorf("%s: config = %q, want it to contain %q", guest, want.GetConfigYaml(), line)
		}
		if want.GetCaHash() != "abc" {
			t.Errorf("%s: CaHash = %q, want abc", guest, want.GetCaHash())
		}
	}

	for _, got := range names {
		if want := "[10.0.0.11 10.0.0.12 10.0.0.13 10.0.0.5 k3s.homelab]"; got != want {
			t.Errorf("TLS names = %s, want %s", got, want)
		}
	}
}

func TestPlaceholderKeepsItsOriginalGeneration(t *testing.T) {
	s := testSigner(t)
	rec := records.Guest{Name: "k3s-1", VMID: 201, UUID: "u-1", Generation: 2, Placeholder: records.PlaceholderVM{VMID: 250, UUID: "u-2", Generation: 1}}
	id := s.PlaceholderIdentity(rec)
	generation, err := mark.Verify(s.Key, fleettest.Name, assess.PlaceholderName("k3s-1"), 250, "u-2", id.GetMark())
	if err != nil {
		t.Fatalf("Verify: %v", err)
	}

	if generation != 1 {
		t.Errorf("generation in the mark = %d, want 1", generation)
	}
	if id.GetVmid() != 250 {
		t.Errorf("VMID = %d, want 250", id.GetVmid())
	}
	if id.GetGeneration() != 1 {
		t.Errorf("generation = %d, want 1", id.GetGeneration())
	}
}

func TestImageFileIsNotMatchedByURLWithQuery(t *testing.T) {
	file := &homelabv1.ImageCopy{Name: "noble", Url: "https://images.example/get"}
	if i := (&spec.Image{Name: "noble", URL: "https://me:secret@images.example/get"}); !isFileOf(file, i, records.Image{}) {
		t.Error("the file of this very address is not known by it")
	}
	if i := (&spec.Image{Name: "noble", URL: "https://images.example/get?file=noble"}); isFileOf(file, i, records.Image{}) {
		t.Error("a file is taken for that of an address of which nobody knows whether it came from there")
	}
}
