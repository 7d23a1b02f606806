package report

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/cli/hosts"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/sys/version"
	"github.com/homeiac/homelab/internal/text/human"
)

// content is the list of the fields that a report may have. Whatever a guest or a user can have written has the type
// filtered. A string is a name, a word of a fixed list, or a version or type that a host reports.
type content struct {
	at                          time.Time
	hlctl, platform, controller string
	// noFleet says why the fields below rows are empty. noRun says why run is missing or incomplete.
	noFleet, noRun filtered
	rows           []testRow
	hosts          []host
	storages       []storage
	bridges        []bridge
	guests         []guest
	problems       []finding
	run            *failedRun
}

type testRow struct {
	name, state string
	took        time.Duration
	text        filtered
}

type host struct {
	name, state, agent, proxmox, arch string
	clusterNodes                      int // 0 without a PVE cluster
}

type storage struct {
	host, name, kind, provisioning string
	shared, active                 bool
}

type bridge struct {
	host, name, kind string
	vlanAware        bool
	mtu              int32
}

type guest struct {
	name, host, role, health, storage string
	k3s                               filtered
	fsync                             string   // of its etcd
	networks                          []string // such as: vmbr0 (static, VLAN)
}

type finding struct {
	kind     problem.Kind
	severity problem.Severity
	since    time.Time
	text     filtered
}

type failedRun struct {
	number                         int64
	state                          string
	what                           filtered
	started                        time.Time
	took                           time.Duration
	done, failed, skipped, refused int32
	events                         []runEvent
}

type runEvent struct {
	kind, guest string
	took        time.Duration
	text        filtered
}

// contentOf picks the allowed fields.
func contentOf(a answers, rows []Row, now time.Time) content {
	v := newVocabulary(a.names())
	c := content{at: now, hlctl: version.String(), platform: runtime.GOOS + "/" + runtime.GOARCH, controller: a.version}
	for _, r := range rows {
		c.rows = append(c.rows, testRow{r.Name, r.State, r.Took, v.filter(r.Text)})
	}

	switch {
	case !a.configured:
		c.noFleet = "No controller was asked, because hlctl has no usable configuration"
	case a.version == "" && a.statusErr != nil:
		c.noFleet = "hlctl reached no controller: " + v.filter(a.statusErr.Error())
	case a.statusErr != nil:
		c.noFleet = "The controller gave no status: " + v.filter(a.statusErr.Error())
	default:
		c.addFleet(a.status, v)
	}

	if a.runsErr != nil {
		c.noRun = "The runs could not be read: " + v.filter(a.runsErr.Error())
	}
	if a.failed != nil {
		c.run = runOf(a.failed, a.events, v)
	}
	return c
}

func (c *content) addFleet(status *controllerv1.StatusResponse, v vocabulary) {
	for _, h := range status.GetHosts() {
		c.addHost(h)
	}
	for _, g := range problem.AllGuests(status) {
		c.guests = append(c.guests, guestOf(g, v))
	}
	for _, p := range slices.Concat(problem.Of(status, c.at), problem.OfCopies(status)) {
		c.problems = append(c.problems, finding{p.Kind, p.Severity, p.Since, v.filter(p.Text())})
	}
}

func (c *content) addHost(h *homelabv1.HostStatus) {
	name := h.GetName()
	seen := h.GetObservation()
	c.hosts = append(c.hosts, host{name, hosts.State(h), h.GetVersion(), seen.GetPveVersion(), seen.GetK3SCache().GetArch(), len(seen.GetPveNodes())})
	for _, s := range seen.GetStorages() {
		c.storages = append(c.storages, storage{name, s.GetName(), s.GetType(), enumWord(s.GetProvisioning(), "PROVISIONING_"), s.GetShared(), fact.IsYes(s.GetActive())})
	}
	for _, b := range seen.GetBridges() {
		c.bridges = append(c.bridges, bridge{name, b.GetName(), enumWord(b.GetKind(), "BRIDGE_KIND_"), fact.IsYes(b.GetVlanAware()), b.GetMtu()})
	}
}

func guestOf(g *controllerv1.GuestStatus, v vocabulary) guest {
	out := guest{
		name: g.GetName(), host: g.GetHost(), role: enumWord(g.GetRole(), "ROLE_"), health: enumWord(g.GetHealth(), "HEALTH_"),
		storage: g.GetHardware().GetSystemDisk().GetStorage(), k3s: v.filter(g.GetLook().GetK3S().GetVersion()),
	}
	if disk := g.GetLook().GetK3S().GetEtcdDisk(); disk != nil {
		out.fsync = human.Latency(disk.GetFsyncP99().AsDuration())
	}

	for _, nic := range g.GetHardware().GetNics() {
		traits := []string{"DHCP"}
		if nic.GetAddress() != "" {
			traits[0] = "static"
		}
		if nic.GetVlan() != 0 {
			traits = append(traits, "VLAN")
		}
		if nic.GetMtu() != 0 {
			traits = append(traits, fmt.Sprint("MTU ", nic.GetMtu()))
		}
		out.networks = append(out.networks, nic.GetBridge()+" ("+strings.Join(traits, ", ")+")")
	}
	return out
}

// runOf converts a run for the report. It omits the calls, because their arguments hold verify commands and URLs.
func runOf(r *controllerv1.RunRecord, events []*homelabv1.Event, v vocabulary) *failedRun {
	sum := r.GetSummary()
	run := &failedRun{
		number: r.GetRun(), state: r.GetState(), what: v.filter(r.GetWhat()), started: terminal.Time(r.GetStarted()), took: sum.GetTook().AsDuration(),
		done: sum.GetDone(), failed: sum.GetFailed(), skipped: sum.GetSkipped(), refused: sum.GetRefused(),
	}

	for _, e := range events {
		var kind string
		switch {
		case e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_FAILED:
			kind = "failed"
		case e.GetKind() == homelabv1.EventKind_EVENT_KIND_RUN_ENDED:
			kind = "ended"
		case e.GetNote() == "refused":
			kind = "refused"
		default:
			continue
		}
		run.events = append(run.events, runEvent{kind, e.GetGuest(), e.GetTook().AsDuration(), v.filter(e.GetText())})
	}
	return run
}

// enumWord returns the word for a value of an enum, or "" if it is not set.
func enumWord(value fmt.Stringer, prefix string) string {
	if w := human.Word(value, prefix); w != "unspecified" {
		return w
	}
	return ""
}
