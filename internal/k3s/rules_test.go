package k3s

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"
	"pgregory.net/rapid"
)

func TestVersions(t *testing.T) {
	for text, want := range map[string]Version{
		"v1.35.0+k3s1":      {Major: 1, Minor: 35, Patch: 0, Pre: "", K3s: 1},
		"v1.35.12-rc2+k3s3": {Major: 1, Minor: 35, Patch: 12, Pre: "rc2", K3s: 3},
	} {
		got, err := ParseVersion(text)
		if err != nil {
			t.Fatalf("ParseVersion(%q): %v", text, err)
		}
		if got != want {
			t.Errorf("ParseVersion(%q) = %+v, want %+v", text, got, want)
		}
		if got := got.String(); got != text {
			t.Errorf("String = %q, want %q", got, text)
		}
	}

	for _, text := range []string{"", "stable", "v1.35", "1.35.0+k3s1", "v1.35.0", "v1.35.0-k3s1", "v1.35.0+k3s0", "v1.35.0+rke2r1",
		"v01.35.0+k3s1", "v1.35.0+k3s1\n", "v1.35.0+k3s1; rm", "v99999999999.1.1+k3s1", "v1.35.0-+k3s1"} {
		if v, err := ParseVersion(text); err == nil {
			t.Errorf("%q is read as %v", text, v)
		}
	}

	got, err := ParseVersionOutput("k3s version v1.35.0+k3s1 (c2b2f0d1)\ngo version go1.25.1\n")
	if err != nil {
		t.Fatalf("ParseVersionOutput: %v", err)
	}
	if got.Minor != 35 {
		t.Errorf("minor version = %v, want 35", got.Minor)
	}
	for _, text := range []string{"", "k3s", "k3s version", "k3d version v1.35.0+k3s1", "k3s version dev (HEAD)"} {
		if _, err := ParseVersionOutput(text); err == nil {
			t.Errorf("%q is read", text)
		}
	}
}

func mustParseVersion(t interface{ Fatal(...any) }, s string) Version {
	v, err := ParseVersion(s)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func TestQuorum(t *testing.T) {
	for voters, want := range []int{0, 1, 2, 2, 3, 3, 4, 4} {
		if got := Quorum(voters); got != want {
			t.Errorf("%d voters: %d, want %d", voters, got, want)
		}
	}

	if got := Quorum(-1); got != 0 {
		t.Errorf("Quorum(-1) = %v, want 0", got)
	}
	for healthy, want := range map[int]int{3: 1, 2: 0, 1: -1} {
		if got := Tolerance(3, healthy); got != want {
			t.Errorf("Tolerance(3, %d) = %v, want %v", healthy, got, want)
		}
	}

	for _, c := range []struct {
		voters, healthy int
		leavingHealthy  bool
		ok              bool
		reason          string
	}{
		{voters: 3, healthy: 3, leavingHealthy: true, ok: true, reason: "etcd keeps its quorum with 2 of 2 remaining servers"},
		{voters: 3, healthy: 2, leavingHealthy: false, ok: true, reason: "etcd keeps its quorum with 2 of 2 remaining servers"},
		{
			voters: 3, healthy: 2, leavingHealthy: true, ok: false,
			reason: "etcd would lose its quorum (1 of 2 remaining servers healthy, 2 needed)",
		},
		{
			voters: 3, healthy: 1, leavingHealthy: false, ok: false,
			reason: "3 etcd members, 1 healthy: the quorum of 3 members is 2, so no server can be removed now",
		},
		{voters: 2, healthy: 2, leavingHealthy: true, ok: true, reason: "etcd keeps its quorum with 1 of 1 remaining servers"},
		{
			voters: 2, healthy: 1, leavingHealthy: false, ok: false,
			reason: "2 etcd members, 1 healthy: the quorum of 2 members is 2, so no server can be removed now",
		},
		{voters: 1, healthy: 1, leavingHealthy: true, ok: false, reason: "1 etcd member, 1 healthy: the only server cannot be removed"},
		{voters: 1, healthy: 0, leavingHealthy: false, ok: false, reason: "1 etcd member, 0 healthy: the only server cannot be removed"},
		{voters: 5, healthy: 4, leavingHealthy: true, ok: true, reason: "etcd keeps its quorum with 3 of 4 remaining servers"},
		{
			voters: 5, healthy: 3, leavingHealthy: true, ok: false,
			reason: "etcd would lose its quorum (2 of 4 remaining servers healthy, 3 needed)",
		},
		{voters: 0, healthy: 0, leavingHealthy: false, ok: false, reason: "0 etcd members, 0 healthy: these numbers are impossible"},
		{voters: 3, healthy: 3, leavingHealthy: false, ok: false, reason: "3 etcd members, 3 healthy: these numbers are impossible"},
		{voters: 3, healthy: 0, leavingHealthy: true, ok: false, reason: "3 etcd members, 0 healthy: these numbers are impossible"},
		{voters: 3, healthy: 4, leavingHealthy: true, ok: false, reason: "3 etcd members, 4 healthy: these numbers are impossible"},
	} {
		if ok, reason := CanLose(c.voters, c.healthy, c.leavingHealthy); ok != c.ok || reason != c.reason {
			t.Errorf("CanLose = %t, %q, want %+v", ok, reason, c)
		}
	}
}

func TestLeavingServerCountsUntilItHasLeft(t *testing.T) {
	for _, c := range []struct {
		voters, healthy int
		runs, ok        bool
		reason          string
	}{
		{voters: 3, healthy: 3, runs: true, ok: true, reason: "etcd keeps its quorum with 2 of 2 remaining servers"},
		{voters: 3, healthy: 2, runs: false, ok: true, reason: "etcd keeps its quorum with 2 of 2 remaining servers"},
		{
			voters: 3, healthy: 2, runs: true, ok: false,
			reason: "etcd would lose its quorum (1 of 2 remaining servers healthy, 2 needed)",
		},
		{
			voters: 2, healthy: 2, runs: true, ok: false,
			reason: "2 etcd members, 2 healthy: stopping this server would leave 1 of 2 healthy, and the quorum needs 2",
		},
		{
			voters: 4, healthy: 3, runs: true, ok: false,
			reason: "4 etcd members, 3 healthy: stopping this server would leave 2 of 4 healthy, and the quorum needs 3",
		},
		{voters: 1, healthy: 1, runs: true, ok: false, reason: "1 etcd member, 1 healthy: the only server cannot be removed"},
	} {
		if ok, reason := CanStop(c.voters, c.healthy, c.runs); ok != c.ok || reason != c.reason {
			t.Errorf("CanStop = %t, %q, want %+v", ok, reason, c)
		}
	}
}

func TestCanLoseNeverBreaksTheQuorum(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		voters := rapid.IntRange(-1, 9).Draw(t, "voters")
		healthy := rapid.IntRange(-1, 9).Draw(t, "healthy")
		leaving := rapid.Bool().Draw(t, "leavingHealthy")

		ok, reason := CanLose(voters, healthy, leaving)
		if reason == "" {
			t.Fatal("no reason")
		}
		if !ok {
			return
		}

		stay := healthy
		if leaving {
			stay--
		}
		if voters < 2 {
			t.Fatalf("the last member may leave: %s", reason)
		}
		if Tolerance(voters, healthy) < 0 {
			t.Fatalf("a member may leave without a quorum: %s", reason)
		}
		if Tolerance(voters-1, stay) < 0 {
			t.Fatalf("a member may leave, although that loses the quorum: %s", reason)
		}
	})
}

func TestSecretIsNeverPrinted(t *testing.T) {
	const text = "K10deadbeef::server:hunter2"
	type container struct {
		Open   Secret
		hidden Secret
		ptr    *Secret
	}
	s := NewSecret(text)
	h := container{s, s, &s}

	var printed []string
	for _, v := range []any{s, &s, h, &h, []Secret{s}, map[string]Secret{"a": s}, Token{Password: s}, fmt.Errorf("x: %v", s)} {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%d"} {
			printed = append(printed, fmt.Sprintf(verb, v))
		}
		j, _ := json.Marshal(v)
		y, _ := yaml.Marshal(v)
		printed = append(printed, string(j), string(y))
	}

	var log strings.Builder
	slog.New(slog.NewTextHandler(&log, nil)).Info("x", "s", s, "h", h)
	slog.New(slog.NewJSONHandler(&log, nil)).Info("x", "s", s, "h", h)
	printed = append(printed, log.String(), s.String(), s.GoString())

	for _, p := range printed {
		if strings.Contains(p, "hunter2") || strings.Contains(p, fmt.Sprintf("%x", "hunter2")) {
			t.Errorf("the secret is printed in %s", p)
		}
	}

	if got := s.Reveal(); got != text {
		t.Errorf("Reveal = %q, want %q", got, text)
	}
	if s.IsZero() {
		t.Error("a secret with a text is zero")
	}
	if empty := NewSecret(""); !empty.IsZero() || empty.Reveal() != "" {
		t.Errorf("the empty secret is not zero, and reveals %q", empty.Reveal())
	}

	if !s.Equal(NewSecret(text)) {
		t.Error("secrets with the same text differ")
	}
	if s.Equal(NewSecret("other")) {
		t.Error("secrets with different texts are equal")
	}
	if !(Secret{}).Equal(NewSecret("")) {
		t.Error("the zero value differs from the empty secret")
	}
	if h.hidden.IsZero() || h.ptr.IsZero() {
		t.Error("the printed struct lacks its unexported secrets")
	}
}

func TestTokens(t *testing.T) {
	ca := []byte("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n")
	hash := CAHash(ca)
	for text, want := range map[string]Token{
		"K10" + hash + "::server:secret:with:colons": {hash, "server", NewSecret("secret:with:colons")},
		"K10" + hash + "::node:x\n":                  {hash, "node", NewSecret("x")},
		"K10" + hash + "::abcdef.0123456789abcdef":   {hash, "", NewSecret("abcdef.0123456789abcdef")},
		"hunter2":  {"", "", NewSecret("hunter2")},
		"K10short": {"", "", NewSecret("K10short")},
	} {
		got, err := ParseToken(NewSecret(text))
		if err != nil {
			t.Fatalf("ParseToken(%q): %v", text, err)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("ParseToken(%q) (-want +got):\n%s", text, diff)
		}
		if got.Full().Reveal() != strings.TrimSpace(text) {
			t.Errorf("%s: full %s", text, got.Full().Reveal())
		}
	}

	for _, text := range []string{"", " \n", "K10abc::server:hunter2", "hunter2::x", "K10" + hash + "::server:", "K10" + hash + "::", "hunter2 hunter2", "K10" + hash[:63] + "z::server:hunter2"} {
		if _, err := ParseToken(NewSecret(text)); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("ParseToken(%q) = %v, want an error without the password", text, err)
		}
	}
}

func TestFailuresAreNamed(t *testing.T) {
	w := FailureContext{Guest: "k3s-2", Node: "node-2", Server: "k3s-1"}
	for _, c := range []struct {
		text string
		kind FailureKind
		next string
	}{
		{`time="x" level=fatal msg="starting kubernetes: preparing server: token CA hash does not match the Cluster CA certificate hash: a != b"`, FailureCA, "hlctl k3s status"},
		{"[INFO]  systemd: Starting k3s-agent\nlevel=info msg=\"Waiting to retrieve agent configuration; server is not ready: Node password rejected, duplicate hostname or contents of '/etc/rancher/node/password' may not match server node-passwd entry\"\nlevel=info msg=\"server is not ready: connection refused\"", FailureNodePassword, "hlctl exec k3s-1 -- sudo k3s kubectl get node node-2"},
		{"level=fatal msg=\"ETCD join failed: duplicate node name found, please use a unique name for this node\"", FailureDuplicateName, "hlctl k3s members"},
		{"etcdserver: too many learner members in cluster", FailureLearners, "hlctl k3s members"},
		{"etcdserver: unhealthy cluster", FailureUnhealthy, "hlctl k3s members"},
		{"etcdserver: server stopped", FailureUnhealthy, "hlctl k3s logs k3s-2"},
		{"x509: certificate has expired or is not yet valid: current time 2020", FailureClock, "hlctl exec k3s-2 -- date"},
		{"server is not ready: https://127.0.0.1:6444/v1-k3s/config: 401 Unauthorized", FailureToken, "hlctl k3s status"},
		{"[ERROR]  Download sha256 does not match a, got b", FailureChecksum, "hlctl apply"},
		{"[ERROR]  Can not find curl or wget for downloading files", FailureSystem, "hlctl validate"},
		{"[ERROR]  Download failed", FailureDownload, "hlctl exec k3s-2 -- curl"},
		{"[ERROR]  Can not find systemd or openrc to use as a process supervisor for k3s", FailureSystem, "hlctl k3s logs k3s-2"},
		{"[ERROR]  Unsupported architecture riscv64", FailureSystem, "hlctl k3s logs k3s-2"},
		{"level=fatal msg=\"no default routes found in \\\"/proc/net/route\\\"\"", FailureSystem, "ip route"},
		{"[ERROR]  Executable k3s binary not found at /usr/local/bin/k3s", FailureSetup, "ls -l"},
		{"[ERROR]  Only https:// URLs are supported for K3S_URL (have http://x)", FailureSetup, "hlctl k3s logs k3s-2"},
		{"[ERROR]  Defaulted k3s exec command to 'agent' because K3S_URL is defined, but K3S_TOKEN or K3S_TOKEN_FILE is not defined.", FailureSetup, "hlctl k3s logs k3s-2"},
		{"[ERROR]  Invalid characters for system name: a b", FailureSetup, "hlctl k3s logs k3s-2"},
		{"level=info msg=\"Waiting to retrieve agent configuration; server is not ready: dial tcp 10.0.0.1:6443: connect: connection refused\"", FailureUnreachable, "hlctl k3s status"},
		{"all well\nlevel=error msg=\"something new\"\nall well again", FailureOther, "hlctl k3s logs k3s-2"},
		{"quiet", FailureOther, "hlctl k3s logs k3s-2"},
		{"", FailureOther, "hlctl k3s logs k3s-2"},
	} {
		f := ClassifyFailure(c.text, w)
		if f.Kind != c.kind {
			t.Errorf("%q: kind = %v, want %v", c.text, f.Kind, c.kind)
		}
		if got := f.Next.Line(); !strings.Contains(got, c.next) {
			t.Errorf("%q: next step = %q, want %q in it", c.text, got, c.next)
		}
		if f.Reason == "" {
			t.Errorf("%q: the failure has no reason", c.text)
		}
		if strings.ContainsAny(f.Reason+f.Next.Line(), "{}") {
			t.Errorf("%q: a placeholder is not filled in: %+v", c.text, f)
		}
		if f.Line != "" && !strings.Contains(c.text, f.Line) {
			t.Errorf("%q is not in %q", f.Line, c.text)
		}
	}

	if f := ClassifyFailure("all well\nlevel=error msg=new\nwell again", w); f.Line != "level=error msg=new" {
		t.Errorf("line = %q, want the one with the error", f.Line)
	}
	f := ClassifyFailure("node password rejected", FailureContext{})
	if got, want := f.Next.Line(), "SERVER"; !strings.Contains(got, want) {
		t.Errorf("next step without a context = %q, want %q in it", got, want)
	}
	if got, want := f.Error(), "next: hlctl exec"; !strings.Contains(got, want) {
		t.Errorf("error = %q, want %q in it", got, want)
	}
}

func TestEveryRuleIsReached(t *testing.T) {
	for i, r := range failureRules {
		for _, text := range r.texts {
			if text != strings.ToLower(text) {
				t.Errorf("%q is never found: texts are lower case", text)
			}
			if f := ClassifyFailure(text, FailureContext{}); f.Kind != r.kind {
				t.Errorf("rule %d, %q: %s, want %s", i, text, f.Kind, r.kind)
			}
		}
	}
}

func TestFailureLineContainsNoToken(t *testing.T) {
	for _, line := range []string{
		"error: token 'K10aa::server:hunter2' K10 refused", "error K10aa::hunter2", "K10 K10aa::server:hunter2, error",
	} {
		if f := ClassifyFailure(line, FailureContext{}); strings.Contains(f.Line, "hunter2") || !strings.Contains(f.Line, "***") {
			t.Errorf("line = %q, want *** in place of the token", f.Line)
		}
	}
	if f := ClassifyFailure("error "+strings.Repeat("ä", 500), FailureContext{}); len([]rune(f.Line)) != 301 {
		t.Errorf("line = %q, want it clipped to 301 characters", f.Line)
	}
}

func TestKubeletRefusesLabel(t *testing.T) {
	var refused []string
	for _, key := range []string{"gpu", "node-role.homelab/quorum-only", "node-role.kubernetes.io/worker", "kubernetes.io/hostname", "kubernetes.io/x",
		"node.kubernetes.io/instance-type", "foo.node.kubernetes.io/a", "k8s.io/a", "a.k8s.io/b", "topology.kubernetes.io/zone", "notkubernetes.io/a", "kubelet.kubernetes.io/x"} {
		if KubeletRefusesLabel(key) {
			refused = append(refused, key)
		}
	}
	if want := []string{"node-role.kubernetes.io/worker", "kubernetes.io/x", "k8s.io/a", "a.k8s.io/b"}; !slices.Equal(refused, want) {
		t.Errorf("refused labels = %q, want %q", refused, want)
	}
}
