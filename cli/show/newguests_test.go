package show

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// growthPlan creates a server and a plain guest, whose image has no checksum. A third guest needs more than its creation.
func growthPlan() *homelabv1.Plan {
	p := &homelabv1.Plan{
		Steps: []*homelabv1.Step{
			{Id: "fetch", Action: homelabv1.Action_ACTION_FETCH, Host: "pve-a", Image: "noble", Reason: action.NotDownloaded},
			{Id: "template", Action: homelabv1.Action_ACTION_TEMPLATE, Host: "pve-a", Image: "noble", Vmid: 9000, After: []string{"fetch"}},
			{
				Id: "unverified", Action: homelabv1.Action_ACTION_FETCH, Host: "pve-b", Image: "own", Missing: true,
				Reason: action.NotDownloaded + "; the Spec has no checksum, so the first download is trusted",
			},
			{Id: "allow", Action: homelabv1.Action_ACTION_ALLOW, Host: "pve-a", Storage: "local"},
		},
		Notes:   []*homelabv1.Note{{Kind: homelabv1.NoteKind_NOTE_KIND_WARNING, Guest: "b", Text: "its USB device is not plugged in"}},
		Choices: []*homelabv1.Choice{{Section: "guests", Name: "a", Key: "host", Value: "pve-a", Reason: "no other server there"}},
	}

	create := func(guest, image string, n *homelabv1.NewGuest, after ...string) {
		s := stepFor(guest, homelabv1.Action_ACTION_CREATE, "a new VM", after...)
		s.Vmid = 200 + int32(len(p.GetDecisions()))
		s.Image = image
		n.Cpus = 2
		n.MemoryBytes = 4 << 30
		n.DiskBytes = append([]int64{32 << 30}, n.GetDiskBytes()...)
		n.Storages = append(n.GetStorages(), "local-lvm")
		p.Steps = append(p.Steps, s)
		p.Decisions = append(p.Decisions, &homelabv1.Decision{Guest: guest, Action: s.GetAction(), NewGuest: n})
	}

	create("a", "noble", &homelabv1.NewGuest{Role: homelabv1.Role_ROLE_SERVER, K3SVersion: "v1.35.0+k3s1", Address: "192.0.2.20"}, "template", "allow")
	p.Steps = append(p.Steps, stepFor("a", homelabv1.Action_ACTION_INIT, "first server"))
	create("b", "own", &homelabv1.NewGuest{DiskBytes: []int64{1 << 40}, Storages: []string{"tank"}}, "unverified")
	p.Steps[len(p.GetSteps())-1].Slots = []string{"scsi1"}
	p.Steps = append(p.Steps, stepFor("b", homelabv1.Action_ACTION_ATTACH, "its data disk is reattached"))
	create("c", "noble", &homelabv1.NewGuest{})
	p.Steps = append(p.Steps, stepFor("c", homelabv1.Action_ACTION_LEAVE, "its old Node is still there"))
	return p
}

func TestNewGuestsAreOneTableThatHidesNothingRisky(t *testing.T) {
	const want = `NEW GUEST  HOST   VMID  ROLE    ADDRESS     CPUS  MEMORY  DISK
a          pve-a  200   server  192.0.2.20  2     4 GiB   32 GiB
b          pve-b  201   -       DHCP        2     4 GiB   32 GiB + 1 TiB

The VMs use image noble (a) and own (b), with disks on local-lvm and tank.
Retained data disks return with their files to b.
a creates a new cluster, with k3s v1.35.0+k3s1.
Permanent change: enables snippets on storage local of pve-a.
To see all steps, assigned values and reasons, add --verbose.

image own
  + fetch       on pve-b: the image is not downloaded yet; the Spec has no
                checksum, so the first download is trusted
b  on pve-b
  ! warning     its USB device is not plugged in
c  on pve-c
  + create      a new VM
      leave       its old Node is still there

3 to create, 1 storage to change, 2 images to fetch.
`

	var short, long strings.Builder
	printerTo(&short).ShowPlan(growthPlan(), "")
	if diff := cmp.Diff(want, short.String()); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}

	printerTo(&long).Verbose(true).ShowPlan(growthPlan(), "")
	for _, detail := range []string{"no other server there", "9000 of noble", "first server", "1 template to create"} {
		if !strings.Contains(long.String(), detail) {
			t.Errorf("--verbose lacks %q:\n%s", detail, long.String())
		}
	}
}
