package k3s

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/interp"
	"mvdan.cc/sh/v3/syntax"
)

// fakeGuest runs scripts with fake commands. commands has the output and the exit code of each command, by its
// whole command line or by its name. An unknown command exits with 127.
type fakeGuest struct {
	commands map[string]reply
	ran      []string
	env      []string // INSTALL_K3S_* and K3S_* that the install script or k3s saw
	stdin    string
	files    map[string]string
}

type reply struct {
	out  string
	exit int
}

func (g *fakeGuest) run(t *testing.T, script string) []byte {
	t.Helper()
	if _, err := syntax.NewParser(syntax.Variant(syntax.LangPOSIX)).Parse(strings.NewReader(script), "script"); err != nil {
		t.Fatal(err)
	}
	// Parse as bash, because the interpreter supports export only there.
	file, err := syntax.NewParser().Parse(strings.NewReader(script), "script")
	if err != nil {
		t.Fatal(err)
	}

	var out bytes.Buffer
	r, err := interp.New(
		interp.Env(expand.ListEnviron("PATH=/usr/bin", "HOME=/root", "K3S_TOKEN=hunter2", "K3S_URL=https://elsewhere:6443", "INSTALL_K3S_CHANNEL=testing")),
		interp.StdIO(strings.NewReader(g.stdin), &out, &out),
		interp.ExecHandlers(func(interp.ExecHandlerFunc) interp.ExecHandlerFunc { return g.exec }),
		interp.OpenHandler(func(_ context.Context, path string, flag int, _ os.FileMode) (io.ReadWriteCloser, error) {
			if flag == os.O_RDONLY {
				return fakeReadFile{bytes.NewBufferString(g.files[path])}, nil
			}
			return &fakeWriteFile{g: g, path: filepath.Clean(path)}, nil
		}),
		interp.StatHandler(func(_ context.Context, path string, _ bool) (os.FileInfo, error) {
			if _, there := g.files[path]; there {
				return os.Stat("testdata")
			}
			return nil, os.ErrNotExist
		}),
		interp.ReadDirHandler2(func(context.Context, string) ([]os.DirEntry, error) { return nil, os.ErrNotExist }),
		interp.CallHandler(func(_ context.Context, args []string) ([]string, error) {
			if args[0] == "umask" { // the interpreter has none
				g.ran = append(g.ran, strings.Join(args, " "))
				return []string{"true"}, nil
			}
			return args, nil
		}),
	)
	if err != nil {
		t.Fatal(err)
	}

	if err := r.Run(t.Context(), file); err != nil {
		t.Fatalf("the script ends with %v\n%s", err, out.String())
	}
	return out.Bytes()
}

type fakeReadFile struct{ *bytes.Buffer }

func (fakeReadFile) Close() error { return nil }

type fakeWriteFile struct {
	bytes.Buffer
	g    *fakeGuest
	path string
}

func (w *fakeWriteFile) Close() error {
	if w.g.files == nil {
		w.g.files = map[string]string{}
	}
	w.g.files[w.path] = w.String()
	return nil
}

func (g *fakeGuest) exec(ctx context.Context, args []string) error {
	hc := interp.HandlerCtx(ctx)
	if args[0] == "timeout" {
		if args[1] != "-k" || len(args) < 5 {
			return interp.ExitStatus(125)
		}
		args = args[4:]
	}
	if args[0] == "unshare" {
		args = args[len(args)-1:]
	}

	line := strings.Join(args, " ")
	g.ran = append(g.ran, line)
	if args[0] == "cat" && len(args) == 1 {
		_, err := io.Copy(hc.Stdout, hc.Stdin)
		return err
	}

	if args[0] == "sh" || args[0] == "k3s" {
		hc.Env.Each(func(name string, _ expand.Variable) bool {
			v := hc.Env.Get(name) // an unset variable is listed as it was
			entry := name + "=" + v.String()
			if v.IsSet() && v.Exported && !slices.Contains(g.env, entry) && (strings.HasPrefix(name, "K3S_") || strings.HasPrefix(name, "INSTALL_")) {
				g.env = append(g.env, entry)
			}
			return true
		})
		slices.Sort(g.env)
	}

	r, ok := g.commands[line]
	if !ok {
		r, ok = g.commands[args[0]]
	}
	if !ok {
		r = reply{fmt.Sprintf("timeout: failed to run command '%s': No such file or directory\n", args[0]), 127}
	}

	_, _ = io.WriteString(hc.Stdout, r.out)
	if r.exit != 0 {
		return interp.ExitStatus(r.exit)
	}
	return nil
}

func readTestdata(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestFileIsWrittenAtomicallyAndPrivately(t *testing.T) {
	g := &fakeGuest{stdin: "K10::secret\n", commands: map[string]reply{"mkdir": {}, "chmod": {}, "mv": {}}}
	g.run(t, WriteFileScript(TokenPath, 0o600))
	want := []string{"mkdir -p /etc/rancher/k3s", "umask 077", "cat", "chmod 0600 /etc/rancher/k3s/token.hl-new", "mv -f /etc/rancher/k3s/token.hl-new /etc/rancher/k3s/token"}
	if !slices.Equal(g.ran, want) {
		t.Errorf("commands = %q, want %q", g.ran, want)
	}
	if want := "K10::secret\n"; g.files[TokenPath+".hl-new"] != want {
		t.Errorf("temporary file = %q, want %q", g.files[TokenPath+".hl-new"], want)
	}

	g = &fakeGuest{commands: map[string]reply{"cat": {out: "x"}}}
	out := g.run(t, ReadFileScript("/a b/it's"))
	if got, want := string(out), "x"; got != want {
		t.Errorf("output = %q, want %q", got, want)
	}
	if want := "cat /a b/it's"; g.ran[0] != want {
		t.Errorf("command = %q, want %q", g.ran[0], want)
	}
}

func TestInstallScriptGetsOnlyTheRole(t *testing.T) {
	g := &fakeGuest{commands: map[string]reply{
		"date +%s":                            {"1797559680\n", 0},
		"sh -c sh /var/lib/hl/k3s-install.sh": {"[INFO]  Using v1.35.0+k3s1 as release\n", 0},
		"systemctl is-active k3s":             {"active\n", 0},
		"journalctl -u k3s --since @1797559680 -n 200 --no-pager -o cat": {"Node ready\n", 0},
	}}
	got := ParseInstall(g.run(t, InstallScript(Install{Role: Server, Version: mustParseVersion(t, "v1.35.0+k3s1"), Timeout: 9 * time.Minute})))
	want := InstallResult{Active: true, Unit: "active", Output: "[INFO]  Using v1.35.0+k3s1 as release", Journal: "Node ready"}
	if got != want {
		t.Errorf("installation of a server = %+v, want %+v", got, want)
	}
	if want := []string{"INSTALL_K3S_EXEC=server", "INSTALL_K3S_FORCE_RESTART=true", "INSTALL_K3S_VERSION=v1.35.0+k3s1"}; !slices.Equal(g.env, want) {
		t.Errorf("environment = %q, want %q", g.env, want)
	}

	g = &fakeGuest{commands: map[string]reply{
		"sh":         {"[INFO]  systemd: Starting k3s-agent", 124},
		"systemctl":  {"activating\n", 3},
		"journalctl": {"Waiting to retrieve agent configuration; server is not ready", 0},
	}}
	got = ParseInstall(g.run(t, InstallScript(Install{Role: Agent, Version: mustParseVersion(t, "v1.35.0+k3s1"), Skip: SkipAll})))
	want = InstallResult{Exit: 124, TimedOut: true, Unit: "activating", Output: "[INFO]  systemd: Starting k3s-agent", Journal: "Waiting to retrieve agent configuration; server is not ready"}
	if got != want {
		t.Errorf("installation that times out = %+v, want %+v", got, want)
	}
	if want := "INSTALL_K3S_SKIP_DOWNLOAD=true"; !slices.Contains(g.env, want) {
		t.Errorf("environment = %q, want %q in it", g.env, want)
	}
	if want := "systemctl is-active k3s-agent"; !slices.Contains(g.ran, want) {
		t.Errorf("commands = %q, want %q among them", g.ran, want)
	}

	for text, want := range map[string]InstallResult{
		"":                                {Exit: -1, Reason: "install: was not run"},
		"@@hl begin install\n[INFO]  Fin": {Exit: -1, Output: "[INFO]  Fin", Reason: "install: no response in time"},
		"@@hl begin install\n\n@@hl end install 1\n": {Exit: 1, Reason: "unit: was not checked"},
	} {
		if got := ParseInstall([]byte(text)); got != want {
			t.Errorf("ParseInstall(%q) = %+v, want %+v", text, got, want)
		}
	}
}

func TestStopScriptConfirmsThatTheUnitStopped(t *testing.T) {
	g := &fakeGuest{commands: map[string]reply{"systemctl": {}, "systemctl is-active k3s": {"inactive\n", 3}}}
	got := ParseStopResult(g.run(t, StopScript(Server)), false)
	if diff := cmp.Diff(StopResult{Stopped: true, Unit: "inactive"}, got); diff != "" {
		t.Errorf("a unit that stops (-want +got):\n%s", diff)
	}
	if slices.Contains(g.ran, "systemctl kill --signal=KILL k3s") {
		t.Errorf("commands = %q, want no kill", g.ran)
	}

	g = &fakeGuest{commands: map[string]reply{"systemctl": {}, "systemctl stop k3s": {"", 124}, "systemctl is-active k3s": {"deactivating\n", 3}}}
	got = ParseStopResult(g.run(t, StopScript(Server)), false)
	if diff := cmp.Diff(StopResult{Unit: "deactivating", Reason: "the unit is still deactivating"}, got); diff != "" {
		t.Errorf("a unit that hangs (-want +got):\n%s", diff)
	}
	if want := []string{"systemctl stop k3s", "systemctl kill --signal=KILL k3s", "systemctl stop k3s", "systemctl disable k3s"}; !slices.Equal(g.ran[:4], want) {
		t.Errorf("commands = %q, want them to begin with %q", g.ran, want)
	}

	if diff := cmp.Diff(StopResult{Reason: "unit: was not checked"}, ParseStopResult(nil, false)); diff != "" {
		t.Errorf("no output (-want +got):\n%s", diff)
	}
}

const uninstalledOutput = "ls: cannot access '/usr/local/bin/k3s': No such file or directory\n" +
	"ls: cannot access '/var/lib/rancher/k3s/server/db/etcd/member': No such file or directory\n" +
	"ls: cannot access '/var/lib/rancher/k3s/server/db/state.db': No such file or directory\n" +
	"ls: cannot access '/var/lib/rancher/k3s/agent/client-ca.crt': No such file or directory\n" +
	"ls: cannot access '/etc/rancher/node/password': No such file or directory\n" +
	"ls: cannot access '/usr/local/bin/k3s-uninstall.sh': No such file or directory\n" +
	"ls: cannot access '/usr/local/bin/k3s-agent-uninstall.sh': No such file or directory\n"

func TestCleanScriptConfirmsThatTheDataIsGone(t *testing.T) {
	base := map[string]reply{"systemctl": {}, "systemctl is-active k3s-agent": {"inactive\n", 3}, "rm": {}, "findmnt": {"/\n", 0}}
	with := func(more map[string]reply) *fakeGuest {
		g := &fakeGuest{commands: map[string]reply{}}
		for _, m := range []map[string]reply{base, more} {
			maps.Copy(g.commands, m)
		}
		return g
	}

	uninstall := "/usr/local/bin/k3s-agent-uninstall.sh"
	for name, c := range map[string]struct {
		guest   *fakeGuest
		cleaned bool
		reason  string
	}{
		"uninstalled":     {with(map[string]reply{uninstall: {"+ rm -rf\n", 0}, "ls": {uninstalledOutput, 2}}), true, ""},
		"never installed": {with(map[string]reply{"ls": {uninstalledOutput, 2}}), true, ""},
		"fails":           {with(map[string]reply{uninstall: {"umount: busy\n", 1}, "ls": {uninstalledOutput, 2}}), false, "uninstall: exit 1: umount: busy"},
		"leaves data":     {with(map[string]reply{uninstall: {}, "ls": {strings.Replace(uninstalledOutput, "ls: cannot access '/var/lib/rancher/k3s/server/db/state.db': No such file or directory", SQLite, 1), 2}}), false, SQLite + " still exists"},
		"read-only disk":  {with(map[string]reply{"rm": {"rm: Read-only file system", 1}}), false, "data: exit 1: rm: Read-only file system"},
		"cannot look":     {with(map[string]reply{uninstall: {}}), false, "files: ls does not list " + EtcdMember},
		"mounts unknown":  {with(map[string]reply{uninstall: {}, "findmnt": {"", 124}, "ls": {uninstalledOutput, 2}}), false, "cannot determine what is mounted below the k3s folders: mounted: exit 1"},
		"still running":   {with(map[string]reply{"systemctl is-active k3s-agent": {"active\n", 0}}), false, "the unit is still active"},
	} {
		got := ParseStopResult(c.guest.run(t, CleanScript(Agent)), true)
		if got.Cleaned != c.cleaned {
			t.Errorf("%s: Cleaned = %v, want %v", name, got.Cleaned, c.cleaned)
		}
		if got.Reason != c.reason {
			t.Errorf("%s: Reason = %q, want %q", name, got.Reason, c.reason)
		}
	}
}

func TestDeletionNeverCrossesAMount(t *testing.T) {
	const volume = "/var/lib/kubelet/pods/1/volumes/kubernetes.io~nfs/photos"
	for name, c := range map[string]struct {
		mounts, rancher string
		blocking        []string
		killsPods       bool
	}{
		"a busy share":                 {mounts: volume, blocking: []string{volume}, killsPods: true},
		"a share below the volumes":    {mounts: StorageDir + "\n" + StorageDir + `/my\x20nas`, killsPods: true},
		"a share beside them":          {mounts: StorageDir + `\x20old`, blocking: []string{StorageDir + " old"}, killsPods: true},
		"behind a link":                {mounts: "/data/k3s/server/db/snapshots", rancher: "/data", blocking: []string{"/data/k3s/server/db/snapshots"}, killsPods: true},
		"a share that is there twice":  {mounts: volume + "\n" + volume, blocking: []string{volume}},
		"where k3s-killall.sh deletes": {mounts: "/var/lib/cni/x", blocking: []string{"/var/lib/cni/x"}},
		"disks for k3s, and beside it": {mounts: "/var/lib/rancher\n/var/lib/kubelet\n/var/lib/kubelet-old/x\n" + StorageDir, killsPods: true},
	} {
		g := &fakeGuest{commands: map[string]reply{"systemctl": {"inactive\n", 0}, "rm": {}, "findmnt": {"/\n" + c.mounts + "\n", 0}, "ls": {uninstalledOutput, 2}}}
		if c.rancher != "" {
			g.commands["readlink"] = reply{c.rancher + "/k3s", 0}
		}

		got := ParseStopResult(g.run(t, CleanScript(Server)), true)
		free := c.blocking == nil
		if !slices.Equal(got.Mounted, c.blocking) {
			t.Errorf("%s: Mounted = %v, want %v", name, got.Mounted, c.blocking)
		}
		if got.Cleaned != free {
			t.Errorf("%s: Cleaned = %v, want %v", name, got.Cleaned, free)
		}
		if got := slices.Contains(g.ran, Server.UninstallPath()); got != free {
			t.Errorf("%s: uninstalled = %v, want %v", name, got, free)
		}
		if got := slices.Contains(g.ran, "k3s-killall.sh"); got != c.killsPods {
			t.Errorf("%s: pods killed = %v, want %v", name, got, c.killsPods)
		}
	}
}

func TestNodeDeletionHasDeadline(t *testing.T) {
	g := &fakeGuest{commands: map[string]reply{"k3s": {"node \"a\" deleted\n", 0}}}
	g.run(t, DeleteNodeScript("a'; rm -rf /", 30*time.Second))
	if want := []string{"k3s kubectl delete node a'; rm -rf / --ignore-not-found --timeout=30s"}; !slices.Equal(g.ran, want) {
		t.Errorf("commands = %q, want %q", g.ran, want)
	}
}

func TestEtcdFiles(t *testing.T) {
	pem := func(s string) reply { return reply{"-----BEGIN X-----\n" + s + "\n-----END X-----\n", 0} }
	g := &fakeGuest{commands: map[string]reply{"cat " + EtcdName: {"k3s-1-0a1b2c3d", 0}, "cat " + EtcdCA: pem("ca"), "cat " + EtcdCert: pem("cert"), "cat " + EtcdKey: pem("hunter2")}}
	f, err := ParseEtcdFiles(g.run(t, EtcdFilesScript))
	if err != nil {
		t.Fatalf("ParseEtcdFiles: %v", err)
	}
	want := []string{"k3s-1-0a1b2c3d", pem("ca").out, pem("cert").out, pem("hunter2").out}
	if diff := cmp.Diff(want, []string{f.Member, string(f.CA), string(f.Cert), f.Key.Reveal()}); diff != "" {
		t.Errorf("member, CA, certificate and key (-want +got):\n%s", diff)
	}

	missing := reply{"cat: No such file or directory\n", 1}
	g = &fakeGuest{commands: map[string]reply{"cat": missing, "cat " + EtcdCA: pem("ca"), "cat /var/lib/rancher/k3s/server/tls/etcd/server-client.crt": pem("cert2"), "cat /var/lib/rancher/k3s/server/tls/etcd/server-client.key": pem("key2")}}
	f, err = ParseEtcdFiles(g.run(t, EtcdFilesScript))
	if err != nil {
		t.Fatalf("ParseEtcdFiles with the other certificate: %v", err)
	}
	if f.Member != "" {
		t.Errorf("member = %q, want none", f.Member)
	}
	if got, want := f.Key.Reveal(), "key2"; !strings.Contains(got, want) {
		t.Errorf("key = %q, want %q in it", got, want)
	}
	if got, want := string(f.Cert), "cert2"; !strings.Contains(got, want) {
		t.Errorf("certificate = %q, want %q in it", got, want)
	}

	for _, which := range []string{EtcdCA, EtcdCert, EtcdKey} {
		g = &fakeGuest{commands: map[string]reply{"cat " + EtcdCA: pem("ca"), "cat " + EtcdCert: pem("cert"), "cat " + EtcdKey: pem("key"), "cat": missing}}
		g.commands["cat "+which] = reply{"hunter2", 0}
		if _, err := ParseEtcdFiles(g.run(t, EtcdFilesScript)); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("ParseEtcdFiles with a broken %s = %v, want an error without its content", which, err)
		}
	}
}
