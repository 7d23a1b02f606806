package setup

import (
	"context"
	"encoding/json"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
)

// initRig is a folder for hlctl init, without a controller.
type initRig struct {
	*testing.T
	dir     string
	install Installer
}

func newInitRig(t *testing.T) *initRig {
	f := &initRig{T: t, dir: t.TempDir()}
	t.Chdir(f.dir)
	return f
}

func (f *initRig) run(in string, args ...string) clitest.Result {
	f.Helper()
	return f.runOn(terminal.Terminal{}, in, args...)
}

func (f *initRig) runOn(t terminal.Terminal, in string, args ...string) clitest.Result {
	f.Helper()
	var out, errw clitest.Buffer
	t.In = strings.NewReader(in)
	t.Out = &out
	t.ErrOut = &errw
	t.Now = time.Now
	t.Columns = 80
	a := command.New(&t)
	root := clitest.Root(a, initCommand(a, f.install, fromHosts{dial: dialRemote, probeAPIPort: nothingListens}), SchemaCommand(a))
	code := a.Run(f.Context(), root, append([]string{"--config", filepath.Join(f.dir, "conf", "hlctl.yaml")}, args...))
	return clitest.Result{Code: code, Out: out.String(), Err: errw.String()}
}

// nothingListens keeps the tests from connecting to the addresses of their guests.
func nothingListens(context.Context, []netip.Addr) []discover.Answer { return nil }

// files returns the contents of all files below the folder.
func (f *initRig) files() map[string]string {
	f.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(f.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		all[strings.TrimPrefix(path, f.dir+"/")] = string(data)
		if info, _ := d.Info(); info.Mode().Perm() != 0o600 {
			f.Errorf("%s has mode %s", path, info.Mode())
		}
		return err
	})
	if err != nil {
		f.Fatal(err)
	}
	return all
}

var initFiles = []string{
	"conf/admin.key", "conf/admin.pem", "conf/ca.pem", "conf/ca.pem.not-installed", "conf/controller-pve1/ca.crt", "conf/controller-pve1/controller.crt",
	"conf/controller-pve1/controller.key", "conf/controller-pve1/controller.yaml", "conf/controller-pve1/fleet.key",
	"conf/controller-pve1/gossip.keys", "conf/controller-pve1/issuing-ca.key", "conf/controller-pve1/issuing-ca.pem",
	"conf/fleet.key", "conf/hlctl.yaml", "conf/root-ca.key", "conf/root-ca.pem", "homelab.schema.json", "homelab.yaml",
}

func TestInitIsIdempotent(t *testing.T) {
	f := newInitRig(t)
	init := []string{"init", "home", "--controller", "pve1@192.0.2.10"}
	got := f.run("", init...)
	clitest.Succeeds(t, got, "has no passphrase", "Back up")

	first := f.files()
	if names := slices.Sorted(maps.Keys(first)); !slices.Equal(names, initFiles) {
		t.Fatalf("files = %q, want %q", names, initFiles)
	}
	for original, copied := range map[string]string{"conf/fleet.key": "conf/controller-pve1/fleet.key", "conf/root-ca.pem": "conf/ca.pem"} {
		if first[copied] != first[original] {
			t.Errorf("%s differs from %s, want a copy", copied, original)
		}
	}
	if _, err := mark.ParseKey([]byte(first["conf/fleet.key"])); err != nil {
		t.Error(err)
	}

	for _, c := range []struct{ cert, key, id string }{
		{"conf/admin.pem", "conf/admin.key", "admin@admin"},
		{"conf/controller-pve1/controller.crt", "conf/controller-pve1/controller.key", "controller@pve1"},
	} {
		creds, err := rpc.LoadTLS("conf/ca.pem", c.cert, c.key)
		if err != nil {
			t.Fatalf("LoadTLS: %v", err)
		}
		if got := creds.Identity().String(); got != c.id {
			t.Errorf("identity = %v, want %v", got, c.id)
		}
	}
	issuing, err := pki.LoadCA("conf/controller-pve1/issuing-ca.pem", "conf/controller-pve1/issuing-ca.key", nil)
	if err != nil {
		t.Fatalf("LoadCA: %v", err)
	}
	if issuing.IsRoot() {
		t.Error("the controller got a root, want an issuing CA")
	}

	for _, secret := range []string{first["conf/fleet.key"], first["conf/root-ca.key"]} {
		if strings.Contains(got.Out, strings.TrimSpace(secret)) {
			t.Error("a secret is shown")
		}
	}
	if !strings.Contains(first["homelab.yaml"], "\n  server:\n    count: 3\n") {
		t.Errorf("the Spec has no cluster:\n%s", first["homelab.yaml"])
	}
	if _, faults := spec.Parse("homelab.yaml", []byte(first["homelab.yaml"])); len(faults) > 0 {
		t.Errorf("want a valid Spec, got %v", faults)
	}

	// A mistyped address does not match the existing controller, whatever the name is.
	got = f.run("", "init", "home", "--controller", "pve1@192.0.2.11")
	clitest.Fails(t, got, "not at 192.0.2.11:8401 but at 192.0.2.10:8401")
	if got.Out != "" {
		t.Errorf("stdout = %q, want none", got.Out)
	}

	// The controller's folder has moved to its host, and is not recreated.
	if err := os.RemoveAll("conf/controller-pve1"); err != nil {
		t.Fatal(err)
	}
	want := f.files()
	got = f.run("", init...)
	clitest.Succeeds(t, got, "Missing, and not created again:\n  the controller's folder")
	clitest.Lacks(t, got.Out, "hl-controller")

	clitest.Fails(t, f.run("", "init", "home", "--controller", "pve2@192.0.2.11"), "already exists, and its first controller is not")
	if !maps.Equal(want, f.files()) {
		t.Error("something was changed")
	}
}

func TestInitResumesAfterAnInterruption(t *testing.T) {
	f := newInitRig(t)
	write(t, "pass", "correct horse\nand this not\n")
	init := []string{"init", "home", "--controller", "pve1@192.0.2.10", "--passphrase-file", "pass"}
	clitest.Succeeds(t, f.run("", init...), "has a passphrase")
	whole := f.files()

	for _, lost := range []string{"conf/hlctl.yaml", "conf/controller-pve1/controller.crt", "conf/controller-pve1/gossip.keys", "conf/admin.pem"} {
		if err := os.Remove(lost); err != nil {
			t.Fatal(err)
		}
	}
	clitest.Fails(t, f.run("wrong\n", init[:4]...), "passphrase is wrong")
	clitest.Succeeds(t, f.run("correct horse\n", init[:4]...))

	if err := os.Remove("conf/hlctl.yaml"); err != nil {
		t.Fatal(err)
	}
	clitest.Fails(t, f.run("correct horse\n", "init", "home", "--controller", "pve1@192.0.2.11"), "controller.crt is not for the address 192.0.2.11")
	clitest.Succeeds(t, f.run("correct horse\n", init[:4]...))

	now := f.files()
	if names := slices.Sorted(maps.Keys(now)); !slices.Equal(names, append(initFiles, "pass")) {
		t.Errorf("files = %q, want %q and pass", names, initFiles)
	}
	for _, kept := range []string{"conf/root-ca.key", "conf/fleet.key", "conf/controller-pve1/controller.key", "conf/controller-pve1/issuing-ca.pem"} {
		if now[kept] != whole[kept] {
			t.Errorf("%s was recreated", kept)
		}
	}
}

func TestInitRefusesAnEmptyFlag(t *testing.T) {
	f := newInitRig(t)
	for _, flag := range []string{"--from-hosts", "--from-env", "--passphrase-file"} {
		got := f.run("", "init", "home", "--controller", "pve1@192.0.2.10", flag, "")
		clitest.Fails(t, got, flag+" is empty")
		if n := len(f.files()); n != 0 {
			t.Errorf("files = %v, want 0", n)
		}
	}
}

func TestInitTouchesNothingOfAnotherFleet(t *testing.T) {
	f := newInitRig(t)
	init := func(fleet string, args ...string) clitest.Result {
		return f.run("", append([]string{"init", fleet, "--controller", "pve1@192.0.2.10"}, args...)...)
	}
	clitest.Succeeds(t, init("home"))
	before := f.files()

	for _, c := range []struct {
		fleet, says string
		args        []string
	}{
		{"away", "is not the root of fleet away but of home; use another folder with --dir", nil},
		{"home", "already has a context home, whose files are in another folder", []string{"--dir", "other"}},
		{"Home", "is not a valid name", nil},
		{"../x", "is not a valid name", nil},
		{"x", "is not NAME@IP", []string{"--controller", "pve1.example.org"}},
		{"x", "is not NAME@IP", []string{"--controller", "../pve1@192.0.2.1"}},
		{"x", "no such file", []string{"--from-env", "none"}},
		{"x", "choose another name", []string{"--name", "root-ca"}},
		{"x", `name "../x"`, []string{"--name", "../x"}},
	} {
		clitest.Fails(t, init(c.fleet, c.args...), c.says)
	}
	if !maps.Equal(before, f.files()) {
		t.Error("something was changed")
	}

	// A second fleet in its own folder adds a context, and keeps the existing contexts.
	got := init("away", "--dir", "other", "--out", "away.yaml")
	clitest.Succeeds(t, got, "The current context is still home")
	for name, text := range before {
		if now := f.files()[name]; now != text && name != "conf/hlctl.yaml" {
			t.Errorf("%s was changed", name)
		}
	}
	config := f.files()["conf/hlctl.yaml"]
	clitest.Contains(t, config, "current: home", "away:", f.dir+"/other/admin.pem")
	clitest.Lacks(t, config, "where:")

	// A fleet's key that was lost is not recreated.
	if err := os.Remove("other/fleet.key"); err != nil {
		t.Fatal(err)
	}
	write(t, "conf/hlctl.yaml", before["conf/hlctl.yaml"])
	clitest.Fails(t, init("away", "--dir", "other"), "restore it from a backup or from a controller")
}

func TestInitAsksForMissingValuesOnATerminal(t *testing.T) {
	f := newInitRig(t)
	person := terminal.Terminal{InIsTerm: true}
	clitest.Fails(t, f.run("", "init"), "name of the new fleet")
	clitest.Fails(t, f.run("", "init", "home"), `"controller" not set`)

	clitest.Fails(t, f.runOn(person, "\n\n", "init"), "nothing was created")
	if n := len(f.files()); n != 0 {
		t.Errorf("files = %v, want 0", n)
	}

	got := f.runOn(person, "My Lab\nlab\npve1\n192.0.2.10\nroot@\n-\n", "init")
	clitest.Succeeds(t, got)
	clitest.Contains(t, got.Err, `"My Lab" is not a valid name`, `"pve1" is not the IP address`)

	files := f.files()
	if _, ok := files["conf/controller-controller1/controller.crt"]; !ok {
		t.Errorf("files = %q, want the certificate of controller1", slices.Sorted(maps.Keys(files)))
	}
	text := files["homelab.yaml"]
	if want := "# yaml-language-server: $schema=homelab.schema.json\n"; !strings.HasPrefix(text, want) {
		t.Errorf("want the first line %q in:\n%s", want, text)
	}
	clitest.Contains(t, text, "\nname: lab\n")

	got = f.run("", "schema")
	clitest.Succeeds(t, got)
	if diff := cmp.Diff(files["homelab.schema.json"], got.Out); diff != "" {
		t.Errorf("schema (-want +got):\n%s", diff)
	}
}

// An empty Spec would look as if the file had been used.
func TestUnrecognisedEnvFileMakesNoSpec(t *testing.T) {
	for text, says := range map[string]string{
		"": "no key that hlctl init knows, so nothing was created\n", "API_TOKEN=hunter2\nNODE_1=\n": "nothing was created\n",
		"# hosts\nNODE_1 - pve1\n": "(line 2 is not KEY=VALUE)",
	} {
		f := newInitRig(t)
		write(t, ".env", text)
		got := f.run("", "init", "home", "--controller", "pve1@192.0.2.10", "--from-env", ".env")
		clitest.Fails(t, got, says)
		clitest.Lacks(t, got.Err, "hunter")
		if n := len(f.files()); n != 1 {
			t.Errorf("files = %v, want 1", n)
		}
	}
}

// Windows PowerShell starts a file with a byte order mark, which nobody can type.
func TestUntypablePassphraseIsRefused(t *testing.T) {
	for _, text := range []string{"\xff\xfea\x00\n\x00", "\xef\xbb\xbfhorse\n", "h\xfcrse\n"} {
		f := newInitRig(t)
		write(t, "pass", text)
		got := f.run("", "init", "home", "--controller", "pve1@192.0.2.10", "--passphrase-file", "pass")
		clitest.Fails(t, got, "UTF-8 without BOM")
	}
}

func TestSecretsInAnEnvFileAreNeverShown(t *testing.T) {
	f := newInitRig(t)
	write(t, ".env", "NODE_1=pve\nAPI_TOKEN=hunter2\nhunter2\nNODE_2=hunter2!\nHUNTER2=x\n")
	for _, format := range []string{"table", "json"} {
		got := f.run("", "init", "home", "--controller", "pve1@192.0.2.10", "--from-env", ".env", "-o", format)
		clitest.Succeeds(t, got)
		clitest.Lacks(t, strings.ToLower(got.Out+got.Err+f.files()["homelab.yaml"]), "hunter")
		if format == "json" && !json.Valid([]byte(got.Out)) {
			t.Errorf("stdout = %q, want JSON", got.Out)
		}
		if format == "table" {
			clitest.Contains(t, got.Out, ".env:3 ignored: not KEY=VALUE")
		}
	}
}

func write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestInitWarnsOfRootAsTheControllerName(t *testing.T) {
	for name, typed := range map[string]string{"pve1": "pve1\n\n", firstController: "\n\n", "root": ""} { // a script types nothing
		t.Run(name, func(t *testing.T) {
			got := newInitRig(t).runOn(terminal.Terminal{InIsTerm: typed != ""}, typed, "init", "home", "--controller", "root@192.0.2.10")
			clitest.Succeeds(t, got)
			clitest.Contains(t, got.Err, "looks like an SSH login")
			if _, err := os.Stat("conf/controller-" + name); err != nil {
				t.Errorf("want the controller's folder: %v", err)
			}
		})
	}
}
