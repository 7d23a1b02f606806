package podnet

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"
)

const (
	running  = `"conditions": [{"type": "Ready", "status": "True"}]`
	creating = `"phase": "Pending", "containerStatuses": [{"state": {"waiting": {"reason": "ContainerCreating"}}}]`
	backOff  = `"containerStatuses": [{"state": {"waiting": {"reason": "ImagePullBackOff", "message": "Back-off pulling image"}}}]`
	exited   = "command terminated with exit code 143"
)

// cluster answers kubectl. Its CoreDNS is on the Node a.
type cluster struct {
	dns, pod   string        // fields of their status; a missing CoreDNS is ""
	dnsAfter   time.Duration // until then, CoreDNS is being created
	warnings   string
	noHelper   bool
	fails, say string // commands that match the pattern fails return the error say, or hang if say is empty
	recovers   bool   // only the first matching command fails

	began time.Time
	pods  []string
	execs []string
}

func (c *cluster) kubectl(ctx context.Context, stdin []byte, args ...string) ([]byte, error) {
	line := strings.Join(args, " ")
	if c.fails != "" && regexp.MustCompile(c.fails).MatchString(line) {
		if c.recovers {
			c.fails = ""
		}
		if c.say != "" {
			return nil, errors.New(c.say)
		}
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return c.answer(line, stdin)
}

func (c *cluster) answer(line string, stdin []byte) ([]byte, error) {
	pod := func(name, node string, number int, status string) string {
		return fmt.Sprintf(`{"metadata": {"name": %q}, "spec": {"nodeName": %q}, "status": {"podIP": "10.42.%d.2", %s}}`, name, node, number, status)
	}
	list := func(pods ...string) ([]byte, error) {
		return []byte(`{"items": [` + strings.Join(pods, ",") + `]}`), nil
	}

	switch has := func(word string) bool { return strings.Contains(line, word) }; {
	case has("kube-dns") && c.dns == "":
		return list()
	case has("kube-dns") && time.Since(c.began) < c.dnsAfter:
		return list(pod("coredns", "a", 0, creating))
	case has("kube-dns"):
		return list(pod("coredns", "a", 0, c.dns))
	case has("get pods"):
		return list(c.pods...)
	case has("get events"):
		return []byte(c.warnings), nil
	case has("local-path-config") && !c.noHelper:
		return []byte("spec:\n  containers:\n  - name: helper-pod\n    image: \"rancher/mirrored-library-busybox:1.37.0\"\n"), nil
	case has("create"):
		var sent struct {
			Metadata struct{ Name string }
			Spec     struct {
				NodeName string `yaml:"nodeName"`
			}
		}
		err := yaml.Unmarshal(stdin, &sent)
		c.pods = append(c.pods, pod(sent.Metadata.Name, sent.Spec.NodeName, len(c.pods)+1, c.pod))
		return nil, err
	case has("delete"):
		c.pods = nil
	case has("resolv.conf"):
		return []byte("1450\nsearch default.svc.home.example svc.home.example\nnameserver 10.43.0.10\n"), nil
	case has("exec"):
		words := strings.Fields(line)
		c.execs = append(c.execs, words[2]+" "+words[len(words)-1])
	}
	return nil, nil
}

func TestEachOutcomeHasItsCauseAndLeavesNoPod(t *testing.T) {
	for name, c := range map[string]struct {
		cluster   cluster
		verdict   Verdict
		text, fix string
	}{
		"all is well":     {cluster: cluster{dns: running, pod: running}, verdict: Passed, text: "3 nodes exchange packets of 1450 bytes", fix: ""},
		"CoreDNS is slow": {cluster: cluster{dns: running, dnsAfter: 2 * time.Minute, pod: running}, verdict: Passed, text: "3 nodes", fix: ""},
		"a route is late": {
			cluster: cluster{dns: running, pod: running, fails: "small", say: exited, recovers: true},
			verdict: Passed, text: "3 nodes", fix: "",
		},

		"a closed port": {
			cluster: cluster{dns: running, pod: running, fails: `10\.42\.3\.2`, say: exited}, verdict: Failed,
			text: "on b cannot reach the pod on c", fix: "8472",
		},
		"a small MTU": {
			cluster: cluster{dns: running, pod: running, fails: "003.*large", say: exited}, verdict: Failed,
			text: "on a to the pod on c, but packets of 1450", fix: "networks.NAME.mtu",
		},
		"no DNS across Nodes": {
			cluster: cluster{dns: running, pod: running, fails: "002.*nslookup", say: exited}, verdict: Failed,
			text: "on b cannot resolve", fix: "ethtool",
		},
		"no DNS at all": {
			cluster: cluster{dns: running, pod: running, fails: "nslookup", say: exited}, verdict: Failed,
			text: "on a cannot resolve", fix: "firewall",
		},
		"a silent kubelet": {
			cluster: cluster{dns: running, pod: running, fails: "002.*large", say: "error dialing backend"},
			verdict: Failed, text: "pod on b: error dialing", fix: "can reach that node",
		},
		"a hanging API": {cluster: cluster{fails: "."}, verdict: Failed, text: "deadline exceeded", fix: "log"},
		"a refused pod": {
			cluster: cluster{dns: running, fails: "create", say: "Forbidden:\n quota"}, verdict: Failed,
			text: "pod on a: Forbidden: quota", fix: "log",
		},
		"no CoreDNS": {cluster: cluster{}, verdict: Failed, text: "CoreDNS does not exist", fix: "log"},
		"a pending pod": {
			cluster: cluster{dns: running, pod: creating, warnings: "no subnet.env"}, verdict: Failed,
			text: "ContainerCreating\nno subnet.env", fix: "check",
		},

		"no busybox": {cluster: cluster{dns: running, pod: backOff}, verdict: Skipped, text: "the test pod on a cannot be pulled", fix: "registry"},
		"no sandbox image": {
			cluster: cluster{dns: creating, warnings: `failed to get sandbox image "pause": failed to pull image`},
			verdict: Skipped, text: "CoreDNS on a cannot be pulled", fix: "registry",
		},
		"no local-storage": {cluster: cluster{dns: running, noHelper: true}, verdict: Skipped, text: "local-storage", fix: ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c.cluster.began = time.Now()
				got := Check(t.Context(), c.cluster.kubectl, []string{"a", "b", "c"})
				if got.Verdict != c.verdict {
					t.Errorf("verdict = %v, want %v", got.Verdict, c.verdict)
				}
				if !strings.Contains(got.Text, c.text) {
					t.Errorf("text = %q, want %q in it", got.Text, c.text)
				}
				if !strings.Contains(got.Fix.String(), c.fix) {
					t.Errorf("fix = %q, want %q in it", got.Fix, c.fix)
				}

				if len(c.cluster.pods) > 0 {
					t.Errorf("remaining pods = %s, want none", c.cluster.pods)
				}
				if took, limit := time.Since(c.cluster.began), startTimeout+2*callTimeout; took > limit {
					t.Errorf("took %s, want at most %s", took, limit)
				}
			})
		})
	}
}

func TestEachPodTalksToTheNextAndAsksDNS(t *testing.T) {
	c := cluster{dns: running, pod: running}
	Check(t.Context(), c.kubectl, []string{"a", "b", "c"})

	var want []string
	for pod, next := range map[int]int{1: 2, 2: 3, 3: 1} {
		url := fmt.Sprintf("http://10.42.%d.2:8080/", next)
		for _, asked := range []string{url + "small", url + "large", "kubernetes.default.svc.home.example"} {
			want = append(want, fmt.Sprintf("hl-selftest-%03d %s", pod, asked))
		}
	}
	if diff := cmp.Diff(slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(c.execs))); diff != "" {
		t.Errorf("requests of the pods (-want +got):\n%s", diff)
	}
}

func TestCheckIsSkippedWithOneNode(t *testing.T) {
	c := cluster{dns: running, pod: running}
	if got := Check(t.Context(), c.kubectl, []string{"a"}); got.Verdict != Skipped {
		t.Errorf("got %+v", got)
	}
}

func TestInterruptedCheckDeletesItsPods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		c := cluster{dns: running, pod: creating}
		if got := Check(ctx, c.kubectl, []string{"a", "b"}); got.Verdict != Failed {
			t.Errorf("Check = %+v, want a failure", got)
		}
		if len(c.pods) > 0 {
			t.Errorf("remaining pods = %s, want none", c.pods)
		}
	})
}

func TestCheckFailsIfItsPodsAreNotDeleted(t *testing.T) {
	c := cluster{dns: running, pod: running, fails: "delete", say: "refused"}
	got := Check(t.Context(), c.kubectl, []string{"a", "b"})
	if got.Verdict != Failed {
		t.Errorf("verdict = %v, want %v", got.Verdict, Failed)
	}
	if want := "delete the test pods"; !strings.Contains(got.Text, want) {
		t.Errorf("text = %q, want %q in it", got.Text, want)
	}
}
