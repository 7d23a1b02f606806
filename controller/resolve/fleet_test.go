package resolve_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/resolve"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

const (
	head    = "apiVersion: homelab/v1\nname: home\n"
	lan     = "networks:\n  lan: {range: 192.0.2.20-192.0.2.49}\n"
	servers = "guests:\n  server: {count: 3, k3s: {role: server}}\n"
	workers = "  worker: {count: 3, memory: 8G, k3s: {role: agent}}\n"
	laptop  = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIg2YfEJvakTlFn8eOpmR51mfjP2oUCbQTL6XB94E4ap laptop"
)

type tester interface {
	Helper()
	Fatalf(string, ...any)
}

// fleet simulates the controller for the planner's model of a fleet.
type fleet struct {
	*plantest.World
	t             tester
	last, written *spec.Spec
	removed       map[string]bool
	keys          []string
	version       string                       // what the channel server says
	answering     map[string]bool              // the addresses of other machines
	shows         func(*homelabv1.Observation) // adds what the model lacks; may be nil
	images        map[string]records.Image
}

func newFleet(t tester, hosts int) *fleet {
	f := &fleet{World: plantest.New(&spec.Spec{}), t: t, removed: map[string]bool{}, keys: []string{laptop}, version: "v1.35.0+k3s1", answering: map[string]bool{}}
	for range hosts {
		f.addHost()
	}
	return f
}

func (f *fleet) addHost() *plantest.Host {
	n := len(f.Hosts) + 1
	name := fmt.Sprintf("pve%d", n)
	h := plantest.New(&spec.Spec{Hosts: map[string]*spec.Host{name: {}}}).Hosts[name]
	h.Bridges[0].Networks = []*homelabv1.HostNetwork{{Address: fmt.Sprintf("192.0.2.%d/24", 10+n), Gateway: "192.0.2.1"}}
	f.Hosts[name] = h
	return h
}

func (f *fleet) parse(text string) *spec.Spec {
	f.t.Helper()
	sp, faults := spec.Parse("homelab.yaml", []byte(text))
	if len(faults) > 0 {
		f.t.Fatalf("Parse: %s\n%s", faults, text)
	}
	return sp
}

// input observes all hosts.
func (f *fleet) input(short *spec.Spec) resolve.Input {
	followed := f.Spec
	all := *f.Spec
	all.Hosts = map[string]*spec.Host{}
	for name := range f.Hosts {
		all.Hosts[name] = &spec.Host{Name: name, Enabled: true}
	}
	f.Spec = &all
	hosts := f.Observed().Hosts
	f.Spec = followed

	for name, h := range hosts {
		if f.removed[name] {
			delete(hosts, name)
		} else if h.Observation != nil {
			h.Observation.DnsServers = []string{"192.0.2.2", "2001:db8::53"}
			if f.shows != nil {
				f.shows(h.Observation)
			}
		}
	}

	return resolve.Input{
		Spec: short, Last: f.last, Written: f.written, Records: maps.Clone(f.Records), Images: f.images, Hosts: hosts, Removed: f.removed, VerifyMark: f.Desired().VerifyMark, SSHKeys: f.keys, Now: f.Now,
		InUse: map[netip.Addr]bool{},
	}
}

// resolveUntilDone resolves until nothing is needed.
func (f *fleet) resolveUntilDone(in resolve.Input) resolve.Result {
	for {
		r := resolve.Resolve(in)
		if r.Questions.String() != "" || (r.Needs.Channel == "" && len(r.Needs.Probes) == 0 && !r.Needs.GuestProbes) {
			return r
		}
		if r.Needs.GuestProbes {
			in.GuestFacts = resolve.GuestFactsOf(assess.Of(f.Desired(), f.Observed(), f.Now))
		}
		in.K3sVersion = f.version
		for _, p := range r.Needs.Probes {
			for _, a := range p.Addresses {
				in.InUse[a] = f.answering[a.String()]
			}
		}
	}
}

// resolve returns the complete Spec, or nil if there are questions. The choices pass through JSON, as in the store.
func (f *fleet) resolve(text string) (*spec.Spec, resolve.Result) {
	f.t.Helper()
	short := f.parse(text)
	r := f.resolveUntilDone(f.input(short))
	if r.Questions.String() != "" {
		return nil, r
	}

	var stored spec.Choices
	data, err := json.Marshal(r.Choices)
	if err != nil {
		f.t.Fatalf("encode the choices: %v", err)
	}
	if err := json.Unmarshal(data, &stored); err != nil {
		f.t.Fatalf("decode the choices: %v", err)
	}

	sp, faults := short.Complete(&stored)
	if len(faults) > 0 {
		f.t.Fatalf("the complete Spec has faults: %s\n%s\n%s", faults, text, data)
	}
	return sp, r
}

// mustResolve is resolve for a Spec that must raise no question.
func (f *fleet) mustResolve(text string) (*spec.Spec, resolve.Result) {
	f.t.Helper()
	sp, r := f.resolve(text)
	if sp == nil {
		f.t.Fatalf("want no questions, got:\n%s\nfor:\n%s", r.Questions, text)
	}
	return sp, r
}

// apply stores the complete Spec, and runs its plan.
func (f *fleet) apply(text string) resolve.Result {
	f.t.Helper()
	sp, r := f.mustResolve(text)

	maps.Copy(f.Dropped, f.Spec.Guests)
	maps.DeleteFunc(f.Dropped, func(name string, _ *spec.Guest) bool { return sp.Guests[name] != nil })
	before := f.last
	f.Spec, f.last, f.written = sp, sp, f.parse(text)

	p := f.PlanWith(func(w *assess.Desired) {
		w.Last = before
		w.Delete = r.Surplus
		w.Destroy = map[string]bool{}
		for name := range r.Surplus {
			w.Destroy[name] = true
		}
	})
	f.ApplyConfirmed(p, slices.Collect(maps.Keys(r.Surplus)))
	if len(f.Violations) > 0 {
		f.t.Fatalf("want no violations, got:\n%s", strings.Join(f.Violations, "\n"))
	}
	return r
}

func wantSettled(t *testing.T, r resolve.Result) {
	t.Helper()
	if !r.IsSettled() {
		t.Errorf("want a settled result, got the new choices %v\n%s", r.New, questionsAndNotes(r))
	}
}

func (f *fleet) loseRecords() {
	f.last = nil
	f.Records = map[string]records.Guest{}
}

// describePlacement lists the guests of a Spec with their hosts and the ends of their addresses.
func describePlacement(sp *spec.Spec) string {
	var all []string
	for _, name := range sp.GuestNames() {
		all = append(all, name+":"+placeOf(sp.Guests[name]))
	}
	return strings.Join(all, " ")
}

func placeOf(g *spec.Guest) string {
	if a := g.NICs[0].Address; a.IsValid() {
		return fmt.Sprintf("%s.%d", g.Host, a.Addr().As4()[3])
	}
	return g.Host + ".dhcp"
}

// questionsAndNotes returns the questions and the notes. A note is marked if its text has a command that its fixes lack.
func questionsAndNotes(r resolve.Result) string {
	lines := []string{r.Questions.String()}
	for _, n := range r.Notes {
		lines = append(lines, fmt.Sprintf("%s %s: %s", strings.TrimPrefix(n.GetKind().String(), "NOTE_KIND_"), n.GetGuest(), n.GetText()))
		rest := n.GetText()
		for _, w := range remediation.FromProtos(n.GetWaysOut()) {
			rest = strings.Replace(rest, w.String(), "", 1)
		}
		if strings.Contains(rest, "hlctl") {
			lines = append(lines, "A COMMAND IS ONLY TEXT")
		}
	}
	return strings.Join(slices.DeleteFunc(lines, func(line string) bool { return line == "" }), "\n")
}
