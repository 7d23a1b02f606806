package setup

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/cli/firstspec"
	"github.com/homeiac/homelab/internal/spec"
)

// Each file of testdata/env has a .env file, and the Spec that is generated from it.
func TestSpecFromAnEnvFileMatchesTheGoldens(t *testing.T) {
	checkSpecGoldens(t, "testdata/env/*.txtar", func(a *txtar.Archive) []byte {
		got := firstspec.Make("home", firstspec.ParseDotenv(a.Files[0].Data), nil)
		if strings.Contains(string(got), "hunter") {
			t.Errorf("a secret is shown:\n%s", got)
		}
		return got
	})
}

func TestDotenvFileIsReadAndNotRun(t *testing.T) {
	for _, c := range []struct {
		text, key, want string
		unread          []int
	}{
		{text: "A=b", key: "A", want: "b", unread: nil},
		{text: "export A = b # c\r\n", key: "A", want: "b", unread: nil},
		{text: "A: b", key: "A", want: "", unread: []int{1}},
		{text: "A=http://b: c", key: "A", want: "http://b: c", unread: nil},
		{text: "A=b#c", key: "A", want: "b#c", unread: nil},
		{text: "A=#c", key: "A", want: "", unread: nil},
		{text: "A=1\nA=2", key: "A", want: "2", unread: nil},
		{text: `A="b # \"c\" \\ \n"`, key: "A", want: "b # \"c\" \\ \n", unread: nil},
		{text: `A='b\n' # c`, key: "A", want: `b\n`, unread: nil},
		{text: "A='b\nB=x\nc'\nC=d", key: "C", want: "d", unread: nil},
		{text: "A='b\nB=x\nc'\nC=d", key: "B", want: "", unread: nil},
		{text: "A='b\nB=x", key: "B", want: "x", unread: []int{1}},
		{text: "A='b' c\nB=x", key: "B", want: "x", unread: []int{1}},
		{text: "A=$(reboot)`reboot`${B}", key: "A", want: "$(reboot)`reboot`${B}", unread: nil},
		{text: "exportA=b", key: "exportA", want: "b", unread: nil},
		{text: "\n# c\nA\nA B=c\n=d", key: "A", want: "", unread: []int{3, 4, 5}},
	} {
		d := firstspec.ParseDotenv([]byte(c.text))
		if got := d.Values[c.key]; got != c.want {
			t.Errorf("%q: %s = %q, want %q", c.text, c.key, got, c.want)
		}
		if !slices.Equal(d.Unread, c.unread) {
			t.Errorf("%q: unread lines = %v, want %v", c.text, d.Unread, c.unread)
		}
	}
}

// For any .env file, the generated Spec is valid, and contains nothing from unknown keys.
func FuzzDotenv(f *testing.F) {
	files, err := filepath.Glob("testdata/env/*.txtar")
	if err != nil {
		f.Fatal(err)
	}
	for _, file := range files {
		archive, err := txtar.ParseFile(file)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(archive.Files[0].Data)
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		d := firstspec.ParseDotenv(data)
		text := firstspec.Make("home", d, nil)
		if _, faults := spec.Parse("homelab.yaml", text); len(faults) > 0 {
			t.Fatalf("want a valid Spec, got %v\n%s", faults, text)
		}

		for key := range d.Values {
			if !firstspec.EnvIndexed.MatchString(key) && !slices.Contains(firstspec.EnvSingle, key) {
				d.Values[key] = "another"
			}
		}
		if string(firstspec.Make("home", d, nil)) != string(text) {
			t.Fatalf("it depends on a key that means nothing:\n%s", text)
		}
	})
}

func TestDroppedKeysOfADotenvAreNamed(t *testing.T) {
	d := firstspec.ParseDotenv([]byte("NODE_1=pve1\nNODE_2=PVE 2\nSTORAGE_1=local\nSTORAGE_3=local\nNETWORK_IFACES_1=vmbr0,a/b\n" +
		"CLOUD_USER=root\nVM_DISK_SIZE=50G\nMEMORY_RATIO_1=half\nCLOUD_IP_CONFIG=ip=dhcp\nAPI_TOKEN=hunter2\n"))
	firstspec.Make("home", d, nil)
	const want = `Ignored 1 unknown key in .env.
Not imported from .env, or only in part: CLOUD_USER, MEMORY_RATIO_1, NETWORK_IFACES_1, NODE_2, STORAGE_3.
See the comments in homelab.yaml.`
	if got := strings.Join(ignoredEnvNotes(d, ".env", "homelab.yaml", false), "\n"); got != want {
		t.Errorf("ignoredOf = %q, want %q", got, want)
	}
}
