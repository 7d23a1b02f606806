package onhost

import "testing"

func TestSettingsKeepTheRestOfAConfiguration(t *testing.T) {
	const before = "# Mine.\nname: pve1\nadvertise: 192.0.2.11\netcd: {endpoints: [x]}\nnotify: {quiet: night}\n"
	for want, set := range map[string]Settings{
		"# Mine.\nname: pve1\nadvertise: 192.0.2.12\netcd: {endpoints: [x]}\nnotify: {quiet: night}\n": {Advertise: "192.0.2.12"},
		"# Mine.\nname: pve2\nadvertise: 192.0.2.11\nnotify: {quiet: night}\nseeds: [a, b]\n":          {Name: "pve2", Seeds: []string{"a", "b"}, OwnStore: true},
	} {
		if got, err := set.applyTo([]byte(before)); string(got) != want {
			t.Errorf("got\n%s%v\nwant\n%s", got, err, want)
		}
	}
}
