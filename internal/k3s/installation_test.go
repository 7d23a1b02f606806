package k3s

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/test/expect"
)

// newInstallation returns the installation in a guest with that output of systemctl cat, and those files.
func newInstallation(t *testing.T, roleAndUnits, unit string, files map[string]string) *Installation {
	t.Helper()
	dump := "/proc/sys/kernel/hostname:Box\n"
	for file, text := range files {
		for line := range strings.SplitSeq(text, "\n") {
			dump += file + ":" + line + "\n"
		}
	}

	in, unknown := readInstallation(map[string]Section{
		"installation": {Text: roleAndUnits}, "installation-unit": {Text: unit}, "installation-files": {Text: dump},
	}, nil)
	if in == nil {
		t.Fatalf("want an installation, got none: %s", unknown)
	}
	return in
}

const serverUnit = "# /etc/systemd/system/k3s.service\n[Service]\nEnvironmentFile=-/etc/default/%N\nExecStart=/usr/local/bin/k3s "

func TestEffectiveSettingsCombineAllSources(t *testing.T) {
	for _, c := range []struct {
		name, command string
		files         map[string]string
		want          Values
	}{
		{
			name: "quoted flags of the install script", command: "\\\n  server \\\n\t'--disable' \\\n\t'traefik' \\\n\t'--cluster-init' \\\n\t'--disable=a,b' \\\n\n",
			want: Values{"disable": {"traefik", "a", "b"}, "cluster-init": {"true"}},
		},
		{
			name: "values with spaces and dashes", command: `server --etcd-snapshot-schedule-cron="0 1 * * *" --kubelet-arg --max-pods=9 -t -x`,
			want: Values{"etcd-snapshot-schedule-cron": {"0 1 * * *"}, "kubelet-arg": {"--max-pods=9"}, "token": {"-x"}},
		},
		{
			name: "flags win over files, and files over variables", command: "server --flannel-iface eth1 --tls-san b",
			files: map[string]string{ConfigPath: "flannel-iface: eth0\ntls-san: a\ntoken: file", "/etc/default/k3s": "K3S_TOKEN='env'\nK3S_URL=\"https://s\""},
			want:  Values{"flannel-iface": {"eth1"}, "tls-san": {"a", "b"}, "token": {"file"}, "server": {"https://s"}},
		},
		{
			name: "later files replace or append", command: "server",
			files: map[string]string{ConfigPath: "disable: [a]\ntls-san: [a]", ConfigPath + ".d/1.yaml": "disable+: b\ntls-san: b\ndebug: yes", ConfigPath + ".d/2.bak": "v: 9"},
			want:  Values{"disable": {"a", "b"}, "tls-san": {"b"}, "debug": {"true"}},
		},
		{
			name: "a drop-in with variables and another file", command: "server --debug\n\n# /etc/systemd/system/k3s.service.d/o.conf\n[Service]\nExecStart=\nExecStart=/usr/local/bin/k3s server $ARGS",
			files: map[string]string{"/etc/default/k3s": "ARGS=-c /k.yaml", "/k.yaml": "selinux: true", ConfigPath: "v: 9"},
			want:  Values{"selinux": {"true"}},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			in := newInstallation(t, "server k3s", serverUnit+c.command, c.files)
			c.want["node-name"] = []string{"box"}
			if diff := cmp.Diff(c.want, in.settings); diff != "" {
				t.Errorf("settings (-want +got):\n%s", diff)
			}
			if len(in.obstacles)+len(in.env) > 0 {
				t.Errorf("want no obstacle and no further variable, got %q and %q", in.obstacles, in.env)
			}
		})
	}
}

func TestUnsafeLayoutsAreObstacles(t *testing.T) {
	for _, c := range []struct{ units, unit, want string }{
		{units: "server k3s", unit: serverUnit + "server -d /data", want: "data-dir is /data"},
		{units: "server k3s", unit: serverUnit + "server --node-name %H", want: "specifier"},
		{units: "server k3s", unit: serverUnit + "server -c /k.conf", want: "/k.conf could not be read"},
		{units: "server k3s k3s k3s-node", unit: serverUnit + "server", want: "several units"},
		{units: "server k3s", unit: "ExecStart=/opt/bin/k3s server", want: "/opt/bin/k3s"},
		{units: "server k3s", unit: "ExecStart=/root/start.sh", want: "flags of k3s are unknown"},
	} {
		if got := newInstallation(t, c.units, c.unit, nil).obstacles; len(got) != 1 || !strings.Contains(got[0], c.want) {
			t.Errorf("want one obstacle with %q, got %q", c.want, got)
		}
	}
}

func TestSecretsSurviveATakeoverAndAreNeverDescribed(t *testing.T) {
	secret := "x" + strconv.Itoa(os.Getpid()) + "x"
	in := newInstallation(t, "server k3s", serverUnit+"server --token "+secret+" --etcd-s3-secret-key="+secret+"\nRequiresMountsFor=/data", map[string]string{
		"/etc/default/k3s": "HTTP_PROXY=http://me:" + secret + "@proxy\nK3S_DATASTORE_ENDPOINT=" + secret,
		RegistriesPath:     "configs: {r: {auth: {auth: " + secret + "}}}",
	})

	d := in.Description()
	if strings.Contains(d.String(), secret) {
		t.Errorf("the description has a secret: %v", d)
	}
	if diff := cmp.Diff([]string{"HTTP_PROXY", "datastore-endpoint", "etcd-s3-secret-key"}, d.GetSecrets()); diff != "" {
		t.Errorf("secrets (-want +got):\n%s", diff)
	}
	if strings.Contains(in.SaveScript(), secret) {
		t.Error("a script has a secret")
	}

	staged := in.StagedFiles(nil)
	for file, want := range map[string]string{
		ConfigPath: "etcd-s3-secret-key: " + secret, TokenPath: secret, carriedEnvPath: secret, carriedUnitPath(Server): "RequiresMountsFor=/data",
	} {
		if got := staged[stagedDir+file].Reveal(); !strings.Contains(got, want) {
			t.Errorf("want %q in %s, got %q", want, file, got)
		}
	}
}

func TestLayoutIsManagedOnlyIfUnchangedSinceTakeover(t *testing.T) {
	for _, c := range []struct {
		name, command string
		files         map[string]string
		foreign       bool
	}{
		{name: "taken over", command: "server", files: map[string]string{ConfigPath: header, managedPath: "k3s"}},
		{name: "joined by an earlier release", command: "server", files: map[string]string{ConfigPath: header}, foreign: true},
		{name: "the old tool wrote its flags again", command: "server --debug", files: map[string]string{ConfigPath: header, managedPath: "k3s"}, foreign: true},
		{name: "the old tool wrote its file again", command: "server", files: map[string]string{ConfigPath: "debug: true", managedPath: "k3s"}, foreign: true},
	} {
		if got := newInstallation(t, "server k3s", serverUnit+c.command, c.files).IsForeign(); got != c.foreign {
			t.Errorf("%s: foreign is %t, want %t", c.name, got, c.foreign)
		}
	}
}

func TestTakeoverDropsOnlyWhatK3sIgnores(t *testing.T) {
	const unit = "agent --new-flag a --new-flag b --debug false --kubelet-arg x=1\nLimitNOFILE=99\nEnvironment=K3S_KUBECONFIG_MODE=644"
	in := newInstallation(t, "agent k3s", serverUnit+unit, nil)
	expect.DeepEqual(t, "settings", in.settings, Values{"new-flag": {"a", "b"}, "debug": {"true"}, "node-name": {"box"}})
	expect.DeepEqual(t, "ignored", in.Description().GetIgnored(), []string{"--kubelet-arg", "K3S_KUBECONFIG_MODE"})
	expect.DeepEqual(t, "unknown", in.settings.UnknownFlags(Agent), []string{"new-flag"})
	expect.Contains(t, in.unit.extraDirectives(), "LimitNOFILE=99")
}

func TestConfigModeHidesSecrets(t *testing.T) {
	for config, want := range map[string]uint32{
		"debug: true": 0o600,
		"{write-kubeconfig-mode: '644', token-file: /a}":        0o644,
		"{write-kubeconfig-mode: '644', agent-token: a}":        0o600,
		"{write-kubeconfig-mode: '644', etcd-s3-secret-key: a}": 0o600,
	} {
		if got := ConfigMode([]byte(config)); got != want {
			t.Errorf("ConfigMode(%s) = %o, want %o", config, got, want)
		}
	}
}
