package spec

import "testing"

func TestBothSpellingsOfAPoolMeanTheSame(t *testing.T) {
	for _, c := range []struct{ defaults, own, want string }{
		{"pool: nightly", "cpus: 2", "nightly"},
		{"pool: nightly", "options: {pool: weekly}", "weekly"},
		{"options: {pool: nightly}", "pool: home/weekly", "home/weekly"},
		{"pool: nightly", "pool:", ""},
	} {
		g := mustParse(t, smallWith("DEFAULT", c.defaults, "GUEST", c.own)).Guests["one"]
		if got := g.Options[PoolOption]; got != c.want {
			t.Errorf("%s over %s: %q", c.own, c.defaults, got)
		}
	}
}
