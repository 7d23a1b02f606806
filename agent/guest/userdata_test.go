package guest_test

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/internal/guestos/cloudinit"
)

var update = flag.Bool("update", false, "write the golden files")

func TestUserData(t *testing.T) {
	key := guest.HostKey{Private: "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaA==\n-----END OPENSSH PRIVATE KEY-----\n", Public: "ssh-ed25519 AAAAhost"}
	for name, u := range map[string]guest.UserData{
		"k3s":   {Hostname: "k3s-1", User: "ubuntu", HostKey: key, K3s: true, AuthorizedKeys: []string{"ssh-ed25519 AAAAme me@laptop", "ssh-ed25519 AAAAagent hl-agent"}},
		"plain": {Hostname: "no", User: "debian", HostKey: key, AuthorizedKeys: []string{"ssh-ed25519 AAAAagent hl-agent"}},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := u.Render()
			if err != nil {
				t.Fatal(err)
			}

			file := filepath.Join("testdata", "userdata-"+name+".yaml")
			if *update {
				if err := os.WriteFile(file, got, 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(string(want), string(got)); diff != "" {
				t.Errorf("user-data (-want +got):\n%s", diff)
			}
			if !strings.HasPrefix(string(got), "#cloud-config\n") {
				t.Error("cloud-init knows it by its first line")
			}

			again, _ := u.Render()
			if string(again) != string(got) {
				t.Error("the same input gave other bytes: cloud-init would run everything again")
			}
		})
	}
}

// Nothing else in the user-data changes.
func TestUserDataDisablesK3sOnceForEachUndo(t *testing.T) {
	text, err := os.ReadFile("testdata/userdata-k3s.yaml")
	if err != nil {
		t.Fatal(err)
	}
	read := func(text []byte) (all map[string]any, bootcmd []any) {
		err := yaml.Unmarshal(text, &all)
		if err != nil {
			t.Fatalf("Unmarshal: %v", err)
		}
		if want := "#cloud-config\n"; !strings.HasPrefix(string(text), want) {
			t.Fatalf("text = %q, want the prefix %q", string(text), want)
		}
		bootcmd, _ = all["bootcmd"].([]any)
		delete(all, "bootcmd")
		return all, bootcmd
	}

	text = append(text, "bootcmd: [modprobe kvm]\n"...)
	before, _ := read(text)
	for _, id := range []string{"first", "second"} {
		if text, err = guest.DisableK3sAtBoot(text, id); err != nil {
			t.Fatal(err)
		}
		after, bootcmd := read(text)
		if diff := cmp.Diff(before, after); diff != "" {
			t.Errorf("user-data (-want +got):\n%s", diff)
		}
		if len(bootcmd) != 2 {
			t.Fatalf("bootcmd = %v, want 2 of them", bootcmd)
		}
		if got, want := bootcmd[0].(string), "!= "+id; !strings.Contains(got, want) {
			t.Errorf("first command = %q, want it to contain %q", got, want)
		}
		if want := "modprobe kvm"; bootcmd[1] != want {
			t.Errorf("second command = %q, want %q", bootcmd[1], want)
		}
	}
}

func TestLoginUserGetsGroupOfSameName(t *testing.T) {
	for _, c := range []struct{ user, own, want string }{
		{"staff", "gecos: x", "staff staff"},
		{"admin", "groups: []", "admin admin"},
		{"admin", "groups: [docker]", "admin [docker]"},
		{"admin", "primary-group: users", "users <nil>"},
		{"admin", "uid: 1500", "admin admin"},
		{"anna", "uid: 1500", "<nil> <nil>"},
	} {
		custom, err := cloudinit.ParseFromController(fmt.Sprintf("users: [{name: %s, %s}]", c.user, c.own), c.user)
		if err != nil {
			t.Fatal(err)
		}
		text, err := guest.UserData{User: c.user, Custom: custom}.Render()
		var got struct{ Users []map[string]any }
		if err := errors.Join(err, yaml.Unmarshal(text, &got)); err != nil {
			t.Fatal(err)
		}
		u := got.Users[0]
		if got := fmt.Sprintf("%v %v", u["primary_group"], u["groups"]); got != c.want {
			t.Errorf("%+v: groups = %v, want %v", c, got, c.want)
		}
	}
}
