package outline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// newGuests is the part of a plan that one table and a few sentences stand for: the guests that are only created, and
// what prepares their hosts. The zero value stands for nothing.
type newGuests struct {
	rows     []newGuest
	fetches  []*homelabv1.Step
	storages []*homelabv1.Step // the steps that change a storage
	covered  map[string]bool   // the ids of all steps that prepare a host
}

// newGuest is one row of the table.
type newGuest struct {
	*homelabv1.NewGuest
	group  *group
	create *homelabv1.Step
}

// routine are the actions that a row may stand for. A guest with any other step is shown with all its steps.
var routine = actionList(
	homelabv1.Action_ACTION_CREATE, homelabv1.Action_ACTION_START, homelabv1.Action_ACTION_BOOT, homelabv1.Action_ACTION_MOUNT,
	homelabv1.Action_ACTION_INIT, homelabv1.Action_ACTION_JOIN, homelabv1.Action_ACTION_LABEL, homelabv1.Action_ACTION_VERIFY,
	homelabv1.Action_ACTION_VERIFY_CLUSTER, homelabv1.Action_ACTION_SOAK, homelabv1.Action_ACTION_ATTACH,
)

func needsOwnLine(s *homelabv1.Step) bool {
	return action.Destroys(s) || !slices.Contains(routine, s.GetAction())
}

func newGuestsOf(p *homelabv1.Plan, all []*group) newGuests {
	described := map[string]*homelabv1.NewGuest{}
	byID := map[string]*homelabv1.Step{}
	for _, d := range p.GetDecisions() {
		described[d.GetGuest()] = d.GetNewGuest()
	}
	for _, s := range p.GetSteps() {
		byID[s.GetId()] = s
	}

	t := newGuests{covered: map[string]bool{}}
	for _, g := range all {
		if described[g.guest] == nil || g.effect != creation || slices.ContainsFunc(g.steps, needsOwnLine) {
			continue
		}
		create := FirstStepWith(g.steps, homelabv1.Action_ACTION_CREATE)
		t.rows = append(t.rows, newGuest{described[g.guest], g, create})
		t.addPreparations(create, byID)
	}
	return t
}

// addPreparations adds the steps that prepare a host for a step. A fetch with an unusual reason keeps its line: it may
// say that the download cannot be verified.
func (t *newGuests) addPreparations(step *homelabv1.Step, byID map[string]*homelabv1.Step) {
	for _, id := range step.GetAfter() {
		s := byID[id]
		switch {
		case t.covered[id]:
			continue
		case s.GetAction() == homelabv1.Action_ACTION_FETCH && isPlainFetch(s):
			t.fetches = append(t.fetches, s)
		case s.GetAction() == homelabv1.Action_ACTION_ALLOW:
			t.storages = append(t.storages, s)
		case s.GetAction() != homelabv1.Action_ACTION_TEMPLATE:
			continue
		}
		t.covered[id] = true
		t.addPreparations(s, byID)
	}
}

// isPlainFetch reports whether a fetch downloads a missing image and verifies it. If the checksum comes from a list,
// the step has no digest yet, and only its reason tells it from an unverified download.
func isPlainFetch(s *homelabv1.Step) bool {
	return (s.GetMissing() && s.GetImageSha256() != "") || s.GetReason() == action.NotDownloaded
}

func (t *newGuests) covers(s *homelabv1.Step) bool { return t.covered[s.GetId()] }

func (t *newGuests) has(guest string) bool {
	return slices.ContainsFunc(t.rows, func(r newGuest) bool { return r.group.guest == guest })
}

// remainingGroups returns the groups without what the table stands for. All notes stay.
func (t *newGuests) remainingGroups(all []*group) []*group {
	rest := make([]*group, len(all))
	for i, g := range all {
		left := *g
		left.steps = xslices.Without(g.steps, func(s *homelabv1.Step) bool { return t.has(g.guest) || t.covers(s) })
		if len(left.steps) == 0 {
			left.effect = nil
		}
		rest[i] = &left
	}
	return rest
}

// otherChoices returns the assigned values of the guests that are not in the table. They are shown beside it.
func (t *newGuests) otherChoices(all []*homelabv1.Choice) []*homelabv1.Choice {
	if len(t.rows) == 0 {
		return all
	}
	return xslices.Without(all, func(c *homelabv1.Choice) bool { return c.GetSection() != "guests" || t.has(c.GetName()) })
}

// table describes the guests, or returns nil if there are none.
func (t *newGuests) table(choices []*homelabv1.Choice) *Table {
	if len(t.rows) == 0 {
		return nil
	}

	table := &Table{Columns: []string{"New guest", "Host", "VMID", "Role", "Address", "CPUs", "Memory", "Disk"}}
	for _, r := range t.rows {
		table.Rows = append(table.Rows, r.cells())
	}

	remarks := []string{t.imagesAndStoragesText(), t.oldDisksText(), t.clusterText()}
	for _, s := range t.storages {
		remarks = append(remarks, storageChangeText(s))
	}
	if slices.ContainsFunc(choices, func(c *homelabv1.Choice) bool { return c.GetKey() == "sshKeys" && c.GetValue() == "none" }) {
		remarks = append(remarks, "No SSH public key was found. You can still run commands with hlctl exec.")
	}
	table.Remarks = xslices.Without(remarks, func(text string) bool { return text == "" })
	return table
}

func (r newGuest) cells() []string {
	role := "-"
	if r.GetRole() != homelabv1.Role_ROLE_UNSPECIFIED {
		role = human.Word(r.GetRole(), "ROLE_")
	}
	var disks []string
	for _, size := range r.GetDiskBytes() {
		disks = append(disks, human.Size(size))
	}
	return []string{
		r.group.guest, r.create.GetHost(), fmt.Sprint(r.create.GetVmid()), role, cmp.Or(r.GetAddress(), "DHCP"),
		fmt.Sprint(r.GetCpus()), human.Size(r.GetMemoryBytes()), strings.Join(disks, " + "),
	}
}

// imagesAndStoragesText says what the guests are made from, and where their disks are.
func (t *newGuests) imagesAndStoragesText() string {
	var images, storages []string
	guests := map[string][]string{}
	for _, r := range t.rows {
		image := r.create.GetImage()
		if guests[image] == nil {
			images = append(images, image)
		}
		guests[image] = append(guests[image], r.group.guest)
		storages = append(storages, r.GetStorages()...)
	}

	if len(images) > 1 {
		for i, image := range images {
			images[i] += " (" + shortNames(guests[image]) + ")"
		}
	}
	slices.Sort(storages)
	return "The VMs use image " + human.Enumerate(images) + ", with disks on " + human.Enumerate(slices.Compact(storages)) + "."
}

// oldDisksText names the guests that get retained data disks back, or returns "".
func (t *newGuests) oldDisksText() string {
	var guests []string
	for _, r := range t.rows {
		if len(r.create.GetSlots()) > 0 {
			guests = append(guests, r.group.guest)
		}
	}

	if len(guests) == 0 {
		return ""
	}
	return "Retained data disks return with their files to " + shortNames(guests) + "."
}

// clusterText says whether the guests create a cluster or join one. It returns "" if they do neither.
func (t *newGuests) clusterText() string {
	text := ""
	for _, r := range t.rows {
		if r.group.has(homelabv1.Action_ACTION_INIT) {
			return r.group.guest + " creates a new cluster, with k3s " + r.GetK3SVersion() + "."
		}
		if r.group.has(homelabv1.Action_ACTION_JOIN) {
			text = "New nodes join the existing cluster, with k3s " + r.GetK3SVersion() + "."
		}
	}
	return text
}

// storageChangeText says how a step changes a storage, and on which hosts.
func storageChangeText(s *homelabv1.Step) string {
	where := s.GetHost()
	if s.GetPveCluster() != "" {
		where = "Proxmox cluster " + s.GetPveCluster()
	}
	return "Permanent change: enables snippets on storage " + s.GetStorage() + " of " + where + "."
}
