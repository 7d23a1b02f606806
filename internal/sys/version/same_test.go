package version

import "testing"

func TestSpellingsOfOneCommitAreTheSame(t *testing.T) {
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"185ad63", "v0.0.0-20260102030405-185ad63c0ffe", true},
		{"185ad63", "185ad63c", true},
		{"v1.2.0-3-g185ad63", "v1.2.1-0.20260102030405-185ad63c0ffe", true},
		{"v1.2.0-3-g185ad63", "185ad63", true},
		{"185ad63-dirty", "v0.0.0-20260102030405-185ad63c0ffe+dirty", true},
		{"v1.2.0-dirty", "v1.2.0+dirty", true},
		{"v1.2.0", "v1.2.0", true},
		{"185ad63-dirty", "185ad63", false},
		{"5e43cae", "v0.0.0-20260102030405-185ad63c0ffe", false},
		{"v1.2.0-3-g185ad63", "v1.2.0", false},
		{"v1.2.0", "v1.2.1", false},
		{"devel", "185ad63", false},
	} {
		if Same(c.a, c.b) != c.same || Same(c.b, c.a) != c.same {
			t.Errorf("Same(%q, %q) is not %t", c.a, c.b, c.same)
		}
	}
}

func TestRevisionIsKnownToGit(t *testing.T) {
	for version, want := range map[string]string{
		"185ad63": "185ad63", "185ad63-dirty": "185ad63", "v1.2.0-3-g185ad63": "185ad63", "v1.2.0": "v1.2.0", "v1.2.0-dirty": "v1.2.0",
		"v0.0.0-20260102030405-185ad63c0ffe+dirty": "185ad63c0ffe",
	} {
		if got := Revision(version); got != want {
			t.Errorf("Revision(%q) = %q, want %q", version, got, want)
		}
	}
}
