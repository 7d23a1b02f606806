package problem_test

import (
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/problem/problemtest"
	"github.com/homeiac/homelab/internal/remediation"
)

func TestPVEQuorumIsOnlyLoweredForNodesThatNobodyExpectsBack(t *testing.T) {
	for name, c := range map[string]struct {
		missing        []string
		fix, otherwise string
	}{
		"a host is off":                       {[]string{"pve3"}, "pvecm status", ""},
		"a host was removed":                  {[]string{"pve2"}, "pvecm expected 1", ""},
		"one was removed, and another is off": {[]string{"pve2", "pve3"}, "pvecm status", ""},
		"the node is outside the fleet":       {[]string{"nas"}, "pvecm status", "pvecm expected 1"},
	} {
		f := problemtest.Healthy(noon)
		f.PowerOffHosts(2, 3)
		f.Host(2).Removed = true
		degradeHost(f, 1, func(o *homelabv1.Observation) {
			o.Quorate = fact.No("")
			o.PveClusterName = "home"
			o.PveNodes = []*homelabv1.PveNode{{Name: "pve1", Online: true}}
			for _, missing := range c.missing {
				o.PveNodes = append(o.PveNodes, &homelabv1.PveNode{Name: missing})
			}
		})

		p := problem.Of(f.Status, noon).Filter(func(p problem.Problem) bool { return p.Kind == problem.PVENoQuorum })[0]
		if p.Fix.Line() != c.fix || p.Else.Line() != c.otherwise {
			t.Errorf("%s: fixes = %q, want %q and %q", name, p.Advice(), c.fix, c.otherwise)
		}
		if text := strings.Join(p.Advice(), " "); strings.Contains(text, "expected") && !strings.Contains(text, c.missing[0]+" is off and stays off") {
			t.Errorf("%s: fixes = %q, want the condition", name, text)
		}
	}
}

func TestDoctorRemarksOnceOnTwoHostsWithoutAQDevice(t *testing.T) {
	for _, c := range []struct {
		nodes int
		lacks bool
		want  int
	}{{2, true, 1}, {2, false, 0}, {3, true, 0}, {1, true, 0}} {
		f := problemtest.Healthy(noon)
		for n := range c.nodes {
			o := f.Host(n + 1).GetObservation()
			o.PveClusterName = "home"
			o.PveNodes = make([]*homelabv1.PveNode, c.nodes)
			o.LacksQdevice = c.lacks
		}
		if got := problem.OfQDevices(f.Status); len(got) != c.want || got.Worst() > problem.Info {
			t.Errorf("%+v: remarks = %q", c, outline(got))
		}
	}
}

func TestFixOnAHostWaitsForItsPVEQuorum(t *testing.T) {
	for want, quorate := range map[string]bool{"qm unlock 201": true, "pvecm status": false} {
		f := problemtest.Healthy(noon)
		f.Guest(1).StaleLock = &homelabv1.Note{WaysOut: remediation.ToProtos([]remediation.Fix{remediation.OnHost("pve1", "to unlock", "qm unlock 201")})}
		if !quorate {
			degradeHost(f, 1, func(o *homelabv1.Observation) {
				o.Quorate = fact.No("")
				o.PveClusterName = "home"
			})
		}

		got := outline(problem.Of(f.Status, noon))
		if got[len(got)-1] != "guest-locked:k3s-1 warning: "+want {
			t.Errorf("problems = %q, want the lock with the fix %q", got, want)
		}
	}
}
