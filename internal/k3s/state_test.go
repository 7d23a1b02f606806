package k3s

import (
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestStateIsNotRemovedThroughAMount(t *testing.T) {
	for mount, blocks := range map[string]bool{
		"/var/lib/kubelet/pods/1/volumes/photos": true,
		serverDir + "tls":                        true,
		serverDir + "db/snapshots":               false,
		"/var/lib/kubelet":                       false,
	} {
		g := &fakeGuest{commands: map[string]reply{
			"systemctl": {"inactive\n", 0}, "rm": {}, "mkdir": {}, "sync": {}, "grep": {}, "ls": {uninstalledOutput, 2}, "findmnt": {"/\n" + mount + "\n", 0},
			"readlink": {strings.Join(stateFiles, "\n"), 0}, "readlink -m /var/lib/rancher/k3s": {"/var/lib/rancher/k3s", 0},
		}}
		got := ParseStopResult(g.run(t, RemoveStateScript(Server)), true)

		removed := slices.ContainsFunc(g.ran, func(line string) bool { return strings.HasPrefix(line, "rm -rf") })
		if removed == blocks || got.Cleaned == blocks {
			t.Errorf("%s: removed = %v and Cleaned = %v, want %v", mount, removed, got.Cleaned, !blocks)
		}
	}
}

func TestUserFilesExcludeThoseOfK3sAndHomelab(t *testing.T) {
	own := []string{RegistriesPath, dataDir + "agent/etc/containerd/config.toml.tmpl", dataDir + "agent/pod-manifests/vip.yaml", ManifestsDir + "traefik.yaml.skip"}
	others := []string{
		"find: no such folder", ConfigPath, TokenPath, Kubeconfig, dataDir + "agent/etc/containerd/config.toml",
		ManifestsDir + "traefik.yaml", ManifestsDir + "metrics-server/auth-reader.yaml", ManifestsDir + "of-spec.yaml",
	}
	got := readUserFiles(map[string]Section{
		"k3s-files":  {Text: strings.Join(slices.Concat(others, own), "\n"), Exit: 1},
		"spec-files": {Text: ManifestsDir + "of-spec.yaml"},
	})
	if diff := cmp.Diff(own, got); diff != "" {
		t.Errorf("files of the user (-want +got):\n%s", diff)
	}

	in := newInstallation(t, "server k3s", serverUnit+"server", nil)
	in.userFiles = got
	if diff := cmp.Diff(own[1:], in.Description().GetFiles()); diff != "" {
		t.Errorf("files that a new disk lacks (-want +got):\n%s", diff)
	}
}

func TestStateEditsKeepAllOtherLines(t *testing.T) {
	const dropIn = ConfigPath + ".d/own.yaml"
	for name, c := range map[string]struct{ file, text, want string }{
		"variables":     {"/etc/default/k3s", "# mine\nK3S_TOKEN='a'\nGOGC=50\nK3S_URL=b\nK3S_AGENT_TOKEN_FILE=c", "# mine\nGOGC=50\n"},
		"keys":          {dropIn, "server: a\n# mine\ndebug: true\n\"token\": b\ncluster-init: true", "# mine\ndebug: true\n"},
		"a folded text": {dropIn, "token: >-\n  a\ndebug: true", "debug: true\n"},
		"Windows":       {dropIn, "token: a\r\ndebug: true\r", "debug: true\n"},
		"JSON":          {dropIn, `{"agent-token": "a", "debug": true}`, "debug: true\n"},
		"no state":      {dropIn, "etcd-s3-session-token: a", ""},
	} {
		got := ""
		for _, edit := range newInstallation(t, "server k3s", serverUnit+"server", map[string]string{c.file: c.text}).StateEdits() {
			got = edit.New.Reveal()
		}
		if got != c.want {
			t.Errorf("%s: new content = %q, want %q", name, got, c.want)
		}
	}
}

func TestOwnSettingsExcludeStateAndEarlierSpecs(t *testing.T) {
	const config = "{server: a, agent-token: b, cluster-init: true, debug: true, etcd-s3-secret-key: c, node-label: [old=1, own=2], node-taint: [d]}"
	got := OwnSettings(config, &homelabv1.K3SWant{AppliedKeys: []string{"debug"}, AppliedLabels: []string{"old=1"}})
	if diff := cmp.Diff(Values{"etcd-s3-secret-key": {"c"}, NodeLabel: {"own=2"}}, got); diff != "" {
		t.Errorf("settings (-want +got):\n%s", diff)
	}
}

func TestRegistryLoginOutlivesASpecWithoutOne(t *testing.T) {
	const mirror, login = "mirrors: {a: {endpoint: [b]}}\n", "configs: {a: {auth: {token: c}}}\n"
	for _, c := range []struct {
		own, ofSpec string
		want        bool
	}{
		{mirror + login, mirror, true},
		{"# mine\n" + mirror, mirror, true},
		{login, mirror + login, false},
		{"", mirror, false},
	} {
		if got := KeepsRegistries(c.own, c.ofSpec); got != c.want {
			t.Errorf("KeepsRegistries(%q, %q) = %v, want %v", c.own, c.ofSpec, got, c.want)
		}
	}
}

func TestResetGetsTheVariablesOfTheUnit(t *testing.T) {
	in := newInstallation(t, "server k3s", serverUnit+"server", map[string]string{"/etc/default/k3s": `K3S_NODE_NAME="it's $mine"`})
	g := &fakeGuest{stdin: in.ExportedEnv().Reveal() + EndOfInput, commands: map[string]reply{"cat": {out: "token"}, "rm": {}, "k3s": {}}}
	g.run(t, "(\n"+RestoreScript("r1")+") || true\n")
	if want := "K3S_NODE_NAME=it's $mine"; !slices.Contains(g.env, want) {
		t.Errorf("environment = %q, want %q in it", g.env, want)
	}
}

func TestStateExcludesAUsersCopyOfTheDatabase(t *testing.T) {
	for name, want := range map[string]bool{
		"etcd": true, "etcd-old-1767225600": true, "state.db": true, "state.db-wal": true,
		"etcd.bak": false, "etcd-old": false, "etcd-backup-20260101": false, "state.db.bak": false,
	} {
		got := slices.ContainsFunc(stateFiles, func(pattern string) bool {
			matches, _ := path.Match(pattern, serverDir+"db/"+name)
			return matches
		})
		if got != want {
			t.Errorf("db/%s is state = %t, want %t", name, got, want)
		}
	}
}
