package k3s

import "testing"

func TestChannelIsStableLatestOrMinorVersion(t *testing.T) {
	for text, want := range map[string]Channel{
		"stable": Stable, "latest": Latest, "v1.35": "v1.35", "1.35": "v1.35", "1.40": "v1.40",
		"": "", "testing": "", "v1": "", "v1.035": "", "v1.35.0": "", "v1.35.0+k3s1": "", "../v1.35": "",
	} {
		if got, ok := ParseChannel(text); got != want || ok != (want != "") {
			t.Errorf("ParseChannel(%q) = %q, %v, want %q", text, got, ok, want)
		}
	}
}

func TestMinorChannelAllowsOnlyItsOwnReleases(t *testing.T) {
	for _, c := range []struct {
		channel Channel
		version string
		want    bool
	}{
		{Stable, "v1.25.0+k3s1", true}, {Latest, "v1.35.0+k3s1", true}, {"v1.35", "v1.35.4+k3s2", true},
		{"v1.35", "v1.36.0+k3s1", false}, {"v1.3", "v1.35.0+k3s1", false}, {Stable, "", false},
	} {
		if got := c.channel.Allows(c.version); got != c.want {
			t.Errorf("%s allows %q: %v, want %v", c.channel, c.version, got, c.want)
		}
	}
}
