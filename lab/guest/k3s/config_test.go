package k3s

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	product "github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/lab/guest/tree"
)

// installation is a k3s that a person has set up.
type installation struct {
	role  string
	args  []string
	env   map[string]string
	files map[string]string
}

var (
	switches = []string{"debug", "selinux", "etcd-expose-metrics", "secrets-encryption"}
	scalars  = []string{"node-name", "resolv-conf", "token", "token-file", "write-kubeconfig-mode", "cluster-domain"}
	lists    = []string{"kubelet-arg", "node-label", "disable", "tls-san"}
)

func drawInstallation(t *rapid.T) installation {
	pick := func(from ...string) string { return rapid.SampledFrom(from).Draw(t, "") }
	few := func() int { return rapid.IntRange(0, 4).Draw(t, "count") }
	in := installation{role: pick("server", "agent"), env: map[string]string{}, files: map[string]string{"/token": "from-file"}}

	flags := slices.DeleteFunc(slices.Concat(switches, scalars, lists), func(name string) bool {
		known, _ := findFlag(in.role, name)
		return !known
	})
	valueOf := func(flag string) string {
		switch {
		case slices.Contains(switches, flag):
			return pick("true", "false")
		case flag == "token-file":
			return "/token"
		}
		return pick("a", "b", "644", "0644")
	}

	for range few() {
		flag := pick(flags...)
		forms := []string{"--" + flag + " " + valueOf(flag), "--" + flag + "=" + valueOf(flag)}
		if slices.Contains(switches, flag) {
			forms = append(forms, "--"+flag)
		}
		in.args = append(in.args, strings.Fields(pick(forms...))...)
	}
	for range few() {
		name := pick("K3S_TOKEN", "K3S_TOKEN_FILE", "K3S_NODE_NAME", "K3S_KUBECONFIG_MODE", "K3S_AGENT_TOKEN")
		in.env[name] = valueOf(environment[name])
	}
	for _, file := range []string{configFile, configFile + ".d/a.yaml"} {
		for _, flag := range rapid.Permutation(flags).Draw(t, "keys")[:few()] {
			format := "%s: %q\n"
			if slices.Contains(lists, flag) {
				format = pick(format, "%s: [%q, c]\n", "%s+: [%q]\n")
			}
			in.files[file] += fmt.Sprintf(format, flag, valueOf(flag))
		}
	}
	return in
}

// takeOver returns the installation that the product makes of in.
func (in installation) takeOver(t *rapid.T) installation {
	unit := "# /etc/systemd/system/old.service\n[Service]\nExecStart=/usr/local/bin/k3s " + in.role + " " + strings.Join(in.args, " ") + "\n"
	for name, value := range in.env {
		unit += "Environment=" + name + "=" + value + "\n"
	}
	dump := "/proc/sys/kernel/hostname:box\n"
	for file, text := range in.files {
		for line := range strings.SplitSeq(text, "\n") {
			dump += file + ":" + line + "\n"
		}
	}

	var out []byte
	for name, text := range map[string]string{"installation": in.role + " old", "installation-unit": unit, "installation-files": dump} {
		out = fmt.Appendf(out, "@@hl begin %s\n%s\n@@hl end %[1]s 0\n", name, text)
	}
	probe, err := product.ParseProbe(out)
	if obstacles := probe.Installation.Description().GetObstacles(); err != nil || len(obstacles) > 0 {
		t.Fatalf("the installation cannot be taken over: %v %v", err, obstacles)
	}

	after := installation{role: in.role, files: map[string]string{}}
	for file, text := range probe.Installation.StagedFiles(nil) {
		after.files[strings.TrimPrefix(file, "/var/lib/hl/k3s-staged")] = text.Reveal()
	}
	if after.files[product.TokenPath] == "" && strings.Contains(probe.Installation.SaveScript(), " '/token' ") {
		after.files[product.TokenPath] = in.files["/token"] // as that script does
	}
	return after
}

// effectiveSettings returns what the lab's k3s reads.
func (in installation) effectiveSettings(t *rapid.T, v *tree.View) map[string]string {
	err := v.RemoveAll("/etc")
	for file, text := range in.files {
		err = errors.Join(err, v.MkdirAll(path.Dir(file), 0o755), v.Put(file, []byte(text), 0o600))
	}
	cfg, _, readErr := readConfig(v, in.role, in.args, in.env)
	token, tokenErr := cfg.token(v)
	if err := errors.Join(err, readErr, tokenErr); err != nil {
		t.Fatalf("k3s does not start with %+v: %v", in, err)
	}

	settings := map[string]string{"node-name": "box"}
	for flag := range cfg {
		settings[flag] = cfg.get(flag)
		if flag == "kubelet-arg" {
			settings[flag] = fmt.Sprint(cfg[flag])
		} else if slices.Contains(lists, flag) {
			settings[flag] = fmt.Sprint(slices.Compact(slices.Sorted(slices.Values(cfg.list(flag)))))
		}
	}
	settings["token"] = token
	delete(settings, "token-file")
	return settings
}

func TestTakeoverKeepsTheEffectiveSettings(t *testing.T) {
	disk, err := tree.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	rapid.Check(t, func(t *rapid.T) {
		in := drawInstallation(t)
		before := in.effectiveSettings(t, disk.As(0, 0))
		if after := in.takeOver(t).effectiveSettings(t, disk.As(0, 0)); !maps.Equal(before, after) {
			t.Fatalf("%+v\nbefore: %v\nafter:  %v", in, before, after)
		}
	})
}
