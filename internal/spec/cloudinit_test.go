package spec

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// withCloudInit returns the example with further lines in defaults and in a guest.
func withCloudInit(t *testing.T, defaults, guest string) string {
	text := strings.Replace(string(exampleText(t)), "  onboot: true\n", "  onboot: true\n"+defaults, 1)
	return strings.Replace(text, "    vmid: 108\n", "    vmid: 108\n"+guest, 1)
}

func TestGuestCloudInitOverridesDefaults(t *testing.T) {
	s, faults := Parse("homelab.yaml", []byte(withCloudInit(t,
		"  cloudInit: {packages: [git], timezone: UTC}\n",
		"    cloudInit:\n      packages:\n      runcmd: [echo hi]\n")))
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}
	expect.DeepEqual(t, "merged cloudInit", s.Guests["k3s-vm-still-fawn"].CloudInit, "runcmd: [echo hi]\ntimezone: UTC\n")
	expect.DeepEqual(t, "inherited cloudInit", s.Guests["k3s-vm-pve"].CloudInit, "packages: [git]\ntimezone: UTC\n")
}

func TestCloudInitFileIsSentWithSpec(t *testing.T) {
	text := withCloudInit(t, "  cloudInit: common.yaml\n", "    cloudInit: ~/gone.yaml\n")
	s, faults := Parse("homelab.yaml", []byte(text))
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}
	expect.DeepEqual(t, "own file", s.Guests["k3s-vm-still-fawn"].CloudInitFile, "~/gone.yaml")
	expect.DeepEqual(t, "inherited file", s.Guests["k3s-vm-pve"].CloudInitFile, "common.yaml")

	files := map[string]string{"~/.ssh/id_ed25519.pub": laptop, "common.yaml": "#cloud-config\npackages: [\"ñ\"]"}
	inlined, missing, _, faults := InlineFiles("homelab.yaml", []byte(text), fakeFiles(files), noFolder)
	mustBeNone(t, "faults", faults)
	gone := onlyFault(t, missing)
	expect.DeepEqual(t, "path", gone.Path, "guests.k3s-vm-still-fawn.cloudInit")
	expect.DeepEqual(t, "message", gone.Message, "the file ~/gone.yaml does not exist")
	expect.DeepEqual(t, "inlined cloudInit", mustParse(t, inlined).Guests["k3s-vm-pve"].CloudInit, "packages: [\"ñ\"]\n")

	files["common.yaml"] = "#cloud-config\n\npackages: {a: b}\nruncmds: [a]\n"
	_, _, _, faults = InlineFiles("homelab.yaml", []byte(text), fakeFiles(files), noFolder)
	var got []string
	for _, f := range faults {
		got = append(got, f.Path+": "+f.Message)
	}
	expect.DeepEqual(t, "faults", got, []string{"defaults.cloudInit: common.yaml: line 3: packages: must be a list, not a mapping"})
}

// A login user of a guest's own may be one of the users that defaults describe.
func TestAnotherLoginUserIsComparedWithDefaults(t *testing.T) {
	_, faults := Parse("homelab.yaml", []byte(withCloudInit(t, "  cloudInit: {users: [{name: me, shell: /bin/zsh}]}\n", "    user: me\n")))
	fault := onlyFault(t, faults)
	expect.DeepEqual(t, "path", fault.Path, "defaults.cloudInit")
	expect.DeepEqual(t, "message", fault.Message, "users[0].shell: could lock out the host agent, which logs in as me; remove this key")
}

func TestCloudInitHostnameMustMatchGuest(t *testing.T) {
	if got := mustParse(t, smallWith("GUEST", "cloudInit: {hostname: one, timezone: UTC}")).Guests["one"].CloudInit; got != "timezone: UTC\n" {
		t.Errorf("cloudInit = %q, want only the timezone", got)
	}
	if _, faults := Parse("f", smallWith("DEFAULT", "cloudInit: {hostname: two}")); len(faults) != 1 || !strings.HasPrefix(faults[0].Message, "hostname: the hostname is the guest's name") {
		t.Errorf("want one fault about the hostname, got:\n%s", faults)
	}
}
