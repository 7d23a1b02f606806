package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/plan/cluster"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/plan/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// maxTime stands for a time that does not matter.
var maxTime = time.Unix(1<<40, 0)

// model is the input of one plan with its indexes, and the plan as it grows.
type model struct {
	want         Want
	seen         Seen
	now          time.Time
	made         map[string]bool // guests whose VMs this run has created, for InitBlocked
	spec         *spec.Spec
	fleet        *inventory.Fleet
	guests       []*guestView
	servers      []*guestView // of them, those that are to be in the cluster
	byName       map[string]*guestView
	k3sSettings  k3s.KnownSettings
	byNode       map[string]*guestView
	runningSteps map[string]runningStep  // by guest: the step that an agent runs for it
	fetching     map[string]bool         // by step id
	intents      map[string][]openIntent // by guest: creations begun and not ended
	intentAt     map[int32]string        // by VMID: a guest of such a creation
	namedAt      map[int32]string        // by VMID: the guest that the Spec gives it
	lastAt       map[int32][]string      // by VMID: guests that were recorded with it on a host that cannot be seen
	cluster      *cluster.State
	failures     failures
	turn         turn
	lastUpdate   string               // id of the last step that changes k3s
	vipTaken     string               // the host or guest whose own address is the shared one
	drain        *homelabv1.HostDrain // the host that this plan drains; nil for none
	manifests    k3s.Manifests        // of the Spec; nil until they are first needed
	// quorumIsLost caches quorumLost; nil until it is first needed.
	quorumIsLost *bool
	voting       []*guestView      // caches voters; nil until it is first needed
	unwell       []*guestView      // caches unwellMembers; nil until it is first needed
	droppedAt    map[string]string // caches addressesOfDropped; nil until it is first needed
	allKept      []keptDisk        // caches kept; nil until it is first needed
	taken        map[int32]bool    // VMIDs that no holder may get; made when one is first asked for
	free         int               // no VMID before it is free for a holder
	fetched      map[string]bool   // steps about images in the plan, by id
	// templates are those that guests of the plan are cloned from, and templateVMIDs
	// those that the plan gives out, by templateKey.
	templates     map[string]templateRef
	templateVMIDs map[string]int32
	presents      map[string]records.Image // by name; caches Want.Present
	perHost       map[[2]string]int        // by host and image: guests that are wanted
	claims        map[string]*claim        // by host
	// demoted is a voter that this plan recreates as something else. The counts of the cluster do not hold after that.
	demoted *guestView
	// byNameOnly are guests whose destruction must be confirmed by name.
	byNameOnly []string
	forgets    bool // the cluster is forgotten when all steps have succeeded
	steps      []*homelabv1.Step
	rank       map[string]int // place of a join in the chain, by step id
	notes      []*homelabv1.Note
}

// runningStep is a step that an agent runs now.
type runningStep struct{ id, host string }

// openIntent is an unfinished creation or destruction, with its host.
type openIntent struct {
	intent *homelabv1.Intent
	host   *inventory.Host
}

// left is the reason for undoing it.
func (i *openIntent) left() string {
	if i.intent.GetDestroying() {
		return "its deletion was interrupted, and is finished first"
	}
	return "its creation was interrupted"
}

func newModel(want Want, seen Seen, now time.Time) *model {
	m := &model{
		want: want, seen: seen, now: now, spec: want.Spec, k3sSettings: k3s.KnownSettings{},
		byName: map[string]*guestView{}, byNode: map[string]*guestView{},
		runningSteps: map[string]runningStep{}, fetching: map[string]bool{}, intents: map[string][]openIntent{},
		intentAt: map[int32]string{}, namedAt: map[int32]string{}, lastAt: map[int32][]string{},
		fetched: map[string]bool{}, templates: map[string]templateRef{}, templateVMIDs: map[string]int32{}, presents: map[string]records.Image{}, claims: map[string]*claim{}, rank: map[string]int{},
	}
	m.fleet = inventory.New(inventory.Input{
		Spec: m.spec, Hosts: seen.Hosts, Paused: want.Paused, LastVMIDs: want.LastVMIDs, VerifyMark: want.VerifyMark, Now: now,
	})
	m.markDrained()
	for _, h := range m.fleet.Order {
		m.claims[h.Name] = &claim{storage: map[string]int64{}, images: map[string]bool{}}
	}
	m.indexWork()
	m.indexRecords()
	m.cluster = clusterOf(seen, m.fleet.Order)
	for _, name := range m.spec.GuestNames() {
		g := &guestView{name: name, want: m.spec.Guests[name], record: want.Guests[name]}
		m.settle(g)
		m.findHolder(g)
		m.guests = append(m.guests, g)
		m.byName[name] = g
		if g.want.K3s != nil {
			m.byNode[g.want.NodeName()] = g
		}
	}
	for _, g := range m.guests {
		m.classify(g)
		if g.want.IsServer() && g.want.IsMember() {
			m.servers = append(m.servers, g)
		}
	}
	m.assignVMIDs()
	m.reserveTemplates()
	m.claimResources()
	m.cluster.Lost = m.clusterLost()
	return m
}

// view is a guest by its name. A guest that the Spec dropped is built from its record and its
// VM. It is nil when there is neither.
func (m *model) view(name string) *guestView {
	if g := m.byName[name]; g != nil {
		return g
	}
	r, remembered := m.want.Guests[name]
	there := m.fleet.Ours[name]
	if !remembered && len(there) == 0 {
		return nil
	}
	g := &guestView{name: name, record: r, want: &spec.Guest{Name: name, Host: r.Host, State: spec.StateRunning, OnUnhealthy: spec.PolicyReport, Keep: spec.DefaultKeep}}
	if len(there) > 0 {
		g.want.Host = there[0].Host
	}
	if r.Role != "" {
		g.want.K3s = &spec.Member{Role: r.Role, Name: r.NodeName}
	} else if role := m.roleSeen(name); r.NodeName == "" && role != "" {
		g.want.K3s = &spec.Member{Role: role} // not remembered: a Node has its guest's name unless the Spec says otherwise
	}
	g.host = m.fleet.Hosts[g.want.Host]
	m.findHolder(g)
	m.classify(g)
	if !r.Made && !g.adopted() { // neither the Spec nor a record says which of its disks hold data
		g.record.DataDisks = nil
		for _, d := range g.vm.GetDisks() {
			if strings.HasPrefix(d.GetSlot(), "scsi") && d.GetSlot() != change.SystemSlot {
				g.record.DataDisks = append(g.record.DataDisks, records.Disk{Slot: d.GetSlot()})
			}
		}
		g.record.DataDisks = append(g.record.DataDisks, r.DataDisks...)
	}
	return g
}

// roleSeen is the role that a guest without a record has in the cluster; empty for no member.
func (m *model) roleSeen(name string) spec.Role {
	node := m.cluster.Node(name)
	switch {
	case node.GetServer() || m.cluster.Member(name, nil) != nil:
		return spec.RoleServer
	case node != nil:
		return spec.RoleAgent
	}
	return ""
}

// add adds a step to the plan and returns its id.
func (m *model) add(s *homelabv1.Step) string {
	slices.Sort(s.After)
	s.After = slices.Compact(s.After)
	m.steps = append(m.steps, s)
	return s.Id
}

func (m *model) note(kind homelabv1.NoteKind, guest, host, text string) {
	cause := homelabv1.Cause_CAUSE_OTHER
	if h := m.fleet.Hosts[host]; kind == homelabv1.NoteKind_NOTE_KIND_SKIPPED && h != nil && h.Obs == nil {
		cause = homelabv1.Cause_CAUSE_HOST_SILENT
	}
	m.notes = append(m.notes, &homelabv1.Note{Kind: kind, Guest: guest, Host: host, Text: text, Cause: cause})
}

// ClusterOf tells the state of the k3s cluster from what was seen of its servers.
func ClusterOf(want Want, seen Seen) *cluster.State {
	c := clusterOf(seen, inventory.Hosts(want.Spec, seen.Hosts, want.Paused))
	if want.Cluster != nil && !fact.IsYes(c.API) {
		return newModel(want, seen, maxTime).cluster // which says more
	}
	return c
}

func clusterOf(seen Seen, hosts []*inventory.Host) *cluster.State {
	looks := map[string][]*homelabv1.GuestLook{}
	for _, h := range hosts {
		if h.Obs == nil {
			continue
		}
		for name, l := range h.Seen.Looked {
			looks[name] = append(looks[name], l)
		}
		for _, l := range h.Obs.GetLooks() {
			if name := l.GetIdentity().GetGuest(); h.Seen.Looked[name] == nil {
				looks[name] = append(looks[name], l)
			}
		}
	}
	return cluster.Of(looks, seen.External)
}

// at is the place of a key in the Spec, such as homelab.yaml:14, or only the file when the line
// is not known.
func (m *model) at(path string) string {
	file := m.spec.File
	if file == "" {
		file = "homelab.yaml"
	}
	if line, _ := m.spec.Line(path); line > 0 {
		return fmt.Sprintf("%s:%d", file, line)
	}
	return file
}

// correct is the last line of a refusal that a change of the Spec resolves.
func (m *model) correct(path string) string {
	return fmt.Sprintf("nothing was changed; correct %s in %s, then hlctl plan", path, m.at(path))
}
