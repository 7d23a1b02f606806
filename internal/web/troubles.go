package web

import (
	"fmt"
	"net/url"
	"strings"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pki"
)

// trouble is one problem, with its start and its remedy.
type trouble struct {
	State state
	About string // a host or guest
	Href  string // its page
	Text  string
	Since string
	// Type is a command that helps. Do is the same action in the dashboard, for an admin.
	Type string
	Do   *link
}

// link leads to a page. With Post, it is a button that acts at once.
type link struct{ Text, Href, Post, Guest string }

func guestPage(name string) string { return "/guests/" + url.PathEscape(name) }

// repair links to the plan of an apply.
var repair = &link{Text: "Plan the repair", Href: "/plan?do=apply"}

// troubles lists the problems: of the cluster and the hosts first, then of guests, then certificates that expire
// soon. Guests on a silent host are reported with that host.
func troubles(resp *controllerv1.StatusResponse, now time.Time) []trouble {
	var all []trouble
	if resp.GetPaused() != "" {
		text, _, _ := strings.Cut(resp.GetPaused(), "; end it with:")
		all = append(all, trouble{State: state{"paused", warn}, Text: "All changes are paused: " + text, Type: "hlctl resume", Do: &link{Text: "Resume", Post: "/resume"}})
	}
	if q := newQuorum(resp.GetCluster()); q != nil && q.State.Class == bad {
		all = append(all, trouble{
			State: q.State, Text: fmt.Sprintf("%d of %s of the cluster answer, %d must.", q.Healthy, count(len(q.Voters), "server"), q.Needed), Type: "hlctl k3s status",
		})
	}
	silent := map[string]bool{}
	for _, h := range resp.GetHosts() {
		silent[h.GetName()] = !answers(h)
		if t, ok := hostTrouble(resp, h, now); ok {
			all = append(all, t)
		}
	}
	for _, g := range resp.GetGuests() {
		if t, ok := guestTrouble(g, silent[g.GetHost()], now); ok {
			all = append(all, t)
		}
	}
	for _, f := range resp.GetCluster().GetFindings() {
		if f.GetBad() && !isDuplicate(resp, f) {
			t := trouble{State: state{"cluster", bad}, About: f.GetGuest(), Text: f.GetText()}
			if t.About != "" {
				t.Href = guestPage(t.About)
			}
			all = append(all, t)
		}
	}
	return append(all, endingSoon(resp, silent, now)...)
}

func hostTrouble(resp *controllerv1.StatusResponse, h *homelabv1.HostStatus, now time.Time) (trouble, bool) {
	s := hostState(h)
	t := trouble{State: s, About: h.GetName(), Href: "/?host=" + url.QueryEscape(h.GetName()), Text: firstLine(h.GetReason()), Since: ago(timeOf(h.GetSince()), now)}
	switch d := h.GetDrained(); {
	case d.GetBack():
		t.State, t.Text, t.Type, t.Do = state{"back", warn}, "It has booted after it was drained. Apply starts its guests.", "hlctl apply", repair
		return t, true
	case d != nil:
		t.Since, t.Text, t.Type = ago(timeOf(d.GetSince()), now), "Its guests are off while somebody works on it.", "hlctl hosts undrain "+h.GetName()
		return t, true
	case s.Class == good || s.Class == idle:
		return t, false
	case t.Text == "" && t.Since == "":
		t.Text = "It was never seen."
	}
	var guests []string
	for _, g := range resp.GetGuests() {
		if g.GetHost() == h.GetName() {
			guests = append(guests, g.GetName())
		}
	}
	if !answers(h) && len(guests) > 0 {
		t.Text = strings.TrimSpace(sentence(t.Text) + " " + abbreviate(guests, 3) + " cannot be seen.")
	}
	return t, true
}

func guestTrouble(g *controllerv1.GuestStatus, silent bool, now time.Time) (trouble, bool) {
	s := guestState(g)
	t := trouble{State: s, About: g.GetName(), Href: guestPage(g.GetName()), Text: firstLine(g.GetReason()), Since: ago(timeOf(g.GetSince()), now)}
	switch {
	case g.GetParked() != "":
		text, _, _ := strings.Cut(strings.TrimPrefix(g.GetParked(), "parked: "), "; to see why:")
		t.State, t.Text, t.Type = state{"parked", bad}, firstLine(text), "hlctl resume "+g.GetName()
		t.Do = &link{Text: "Try it again", Post: "/resume", Guest: g.GetName()}
	case s.Class == good, s.Class == idle, s.Class == busy, silent:
		return t, false
	case s.Word == "absent":
		t.Text, t.Type, t.Do = "It does not exist yet. Apply creates it.", "hlctl apply", repair
	case s.Class == bad && g.GetPolicy() == "report":
		t.Type, t.Do = "hlctl guests recreate "+g.GetName(), &link{Text: "Plan to recreate it", Href: planLink("recreate", g.GetName())}
	case s.Class == bad:
		t.Type, t.Do = "hlctl apply", repair
	}
	return t, true
}

// isDuplicate reports whether a finding repeats the trouble of its guest, or of something that did not answer.
func isDuplicate(resp *controllerv1.StatusResponse, f *controllerv1.ClusterFinding) bool {
	switch f.GetKind() {
	case "quorum":
		return true
	case "unknown", "not-ready", "not-member", "stopped-voter":
	default:
		return false
	}
	for _, g := range resp.GetGuests() {
		if g.GetName() == f.GetGuest() {
			return g.GetHealth() != controllerv1.Health_HEALTH_HEALTHY
		}
	}
	return f.GetGuest() == "" && !fact.IsYes(resp.GetCluster().GetApi())
}

// endingSoon lists certificates that should have been renewed by now.
func endingSoon(resp *controllerv1.StatusResponse, silent map[string]bool, now time.Time) []trouble {
	var all []trouble
	for _, c := range resp.GetEnding() {
		t := trouble{State: state{"certificate", warn}, About: c.GetRole() + "@" + c.GetName(), Href: "/certificates"}
		ends := timeOf(c.GetNotAfter())
		t.Text = "Its certificate ends on " + ends.Local().Format(time.DateOnly) + "."
		if ends.Before(now) {
			t.State, t.Text = state{"certificate", bad}, "Its certificate ended on "+ends.Local().Format(time.DateOnly)+"."
		}
		switch c.GetRole() {
		case "root", "issuing":
			t.About, t.Type = c.GetName(), "hlctl trust rotate-ca"
		case pki.RoleAgent:
			if silent[c.GetName()] {
				t.Text += " It is renewed when the host is back."
				break
			}
			t.Type = "journalctl -u hl-agent"
		case pki.RoleController:
			t.Type = "journalctl -u hl-controller"
		default:
			t.Type = "hlctl trust renew"
		}
		all = append(all, t)
	}
	return all
}

// abbreviate lists the first names and counts the others.
func abbreviate(names []string, most int) string {
	if len(names) > most+1 {
		return strings.Join(names[:most], ", ") + fmt.Sprintf(" and %d more", len(names)-most)
	}
	if n := len(names); n > 1 {
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
	return strings.Join(names, "")
}

// sentence ends a text with a full stop.
func sentence(text string) string {
	if text == "" || strings.HasSuffix(text, ".") {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:] + "."
}
