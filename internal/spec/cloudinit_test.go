package spec

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// withCloudInit is the example with further lines in defaults and in a guest.
func withCloudInit(t *testing.T, defaults, guest string) string {
	text := strings.Replace(string(exampleText(t)), "  onboot: true\n", "  onboot: true\n"+defaults, 1)
	return strings.Replace(text, "    vmid: 108\n", "    vmid: 108\n"+guest, 1)
}

func TestCloudInitOfAGuestGoesOverThatOfDefaults(t *testing.T) {
	s, faults := Parse("homelab.yaml", []byte(withCloudInit(t,
		"  cloudInit: {packages: [git], timezone: UTC}\n",
		"    cloudInit:\n      packages:\n      runcmd: [echo hi]\n")))
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}
	if got := s.Guests["k3s-vm-still-fawn"].CloudInit; got != "runcmd: [echo hi]\ntimezone: UTC\n" {
		t.Errorf("%q", got)
	}
	if got := s.Guests["k3s-vm-pve"].CloudInit; got != "packages: [git]\ntimezone: UTC\n" {
		t.Errorf("%q", got)
	}
}

func TestAFileOfCloudInitIsSentWithTheSpec(t *testing.T) {
	text := withCloudInit(t, "  cloudInit: common.yaml\n", "    cloudInit: ~/gone.yaml\n")
	s, faults := Parse("homelab.yaml", []byte(text))
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}
	if a, b := s.Guests["k3s-vm-still-fawn"].CloudInitFile, s.Guests["k3s-vm-pve"].CloudInitFile; a != "~/gone.yaml" || b != "common.yaml" {
		t.Errorf("%q %q", a, b)
	}
	files := map[string]string{"~/.ssh/id_ed25519.pub": laptop, "common.yaml": "#cloud-config\npackages: [\"ñ\"]"}
	inlined, missing, _, faults := InlineFiles("homelab.yaml", []byte(text), disk(files), noFolder)
	if len(faults) > 0 || len(missing) != 1 || !strings.HasSuffix(missing[0].String(), "guests.k3s-vm-still-fawn.cloudInit: the file ~/gone.yaml does not exist") {
		t.Fatal(missing, faults)
	}
	s, faults = Parse("homelab.yaml", inlined)
	if s == nil || s.Guests["k3s-vm-pve"].CloudInit != "packages: [\"ñ\"]\n" {
		t.Errorf("%v %s", faults, inlined)
	}
	files["common.yaml"] = "#cloud-config\n\npackages: {a: b}\nruncmds: [a]\n"
	_, _, _, faults = InlineFiles("homelab.yaml", []byte(text), disk(files), noFolder)
	var got []string
	for _, f := range faults {
		got = append(got, f.Path+": "+f.Message)
	}
	if diff := cmp.Diff([]string{
		"defaults.cloudInit: common.yaml: line 3: packages: must be a list, not a mapping",
	}, got); diff != "" {
		t.Error(diff)
	}
}

// A login user of a guest's own may be one of the users that defaults describe.
func TestAnotherLoginUserIsComparedWithDefaults(t *testing.T) {
	_, faults := Parse("homelab.yaml", []byte(withCloudInit(t, "  cloudInit: {users: [{name: me, shell: /bin/zsh}]}\n", "    user: me\n")))
	if len(faults) != 1 || faults[0].Path != "defaults.cloudInit" ||
		faults[0].Message != "users[0].shell: the agent logs in as me, and needs this as it is: leave it out" {
		t.Error(faults)
	}
}

func TestAHostnameInCloudInitMustBeTheGuests(t *testing.T) {
	if got := mustParse(t, smallWith("GUEST", "cloudInit: {hostname: one, timezone: UTC}")).Guests["one"].CloudInit; got != "timezone: UTC\n" {
		t.Errorf("%q", got)
	}
	if _, faults := Parse("f", smallWith("DEFAULT", "cloudInit: {hostname: two}")); len(faults) != 1 || !strings.HasPrefix(faults[0].Message, "hostname: the guest's name") {
		t.Error(faults)
	}
}
