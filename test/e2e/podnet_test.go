//go:build e2e

package e2e

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/cli/selftest/podnet"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/sh"
)

var (
	//go:embed testdata/control-plane.sh
	controlPlaneScript string
	//go:embed testdata/node-network.sh
	nodeNetworkScript string
	//go:embed testdata/node.sh
	nodeScript string
	//go:embed testdata/coredns.yaml
	coreDNSManifest string
)

// mustJudge runs the row "pod network". Its text or its fix must contain each of says, and no pod may be left.
func mustJudge(t *testing.T, kubectl podnet.Kubectl, nodes []string, want podnet.Verdict, says ...string) {
	t.Helper()
	began := time.Now()
	got := podnet.Check(t.Context(), kubectl, nodes)
	said := got.Text + "\n" + got.Fix.String()
	t.Logf("after %.0f s: %s", time.Since(began).Seconds(), said)
	for _, part := range says {
		if got.Verdict != want {
			t.Fatalf("got.Verdict = %v, want %v", got.Verdict, want)
		}
		if !strings.Contains(said, part) {
			t.Fatalf("output = %q, want it to contain %q", said, part)
		}
	}

	out, err := kubectl(t.Context(), nil, k3s.ListTestPods()...)
	left, unread := k3s.ParsePods(out)
	if len(left) > 0 {
		t.Fatalf("remaining pods = %v, want none", left)
	}
	if got := errors.Join(err, unread); got != nil {
		t.Fatalf("error of the listing = %v, want nil", got)
	}
}

// Two Nodes have a real kubelet, containerd, kube-proxy and CNI plugins, and one has the control plane and CoreDNS. The
// VXLAN between them is the kernel's, set up by a script in place of flannel.
func TestPodNetworkIsCheckedOnRealKubernetes(t *testing.T) {
	runInParallel(t)
	s := newContainerSite(t, "pods.tar")
	nodes := []string{"node-1", "node-2"}
	server := s.bootNode(1, 2)
	agent := s.bootNode(2, 1)
	if err := os.WriteFile(s.path("shared", "accounts.key"), accountsKey(t), 0o600); err != nil {
		t.Fatal(err)
	}

	server.must(sh.WithArgs(controlPlaneScript, siteNet+".1"))
	must := func(stdin, line string) {
		t.Helper()
		if _, err := server.kubectl(t.Context(), []byte(stdin), strings.Fields(line)...); err != nil {
			t.Fatal(err)
		}
	}
	s.eventually("the controllers work", func() (bool, string) {
		_, err := server.kubectl(t.Context(), nil, "get", "serviceaccount", "default", "--namespace=kube-system")
		return err == nil, fmt.Sprint(err, server.must("journalctl -n 10 -o cat -u apiserver -u controllers"))
	})

	server.must(sh.WithArgs(nodeScript, siteNet+".1"))
	agent.must(sh.WithArgs(nodeScript, siteNet+".2"))
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := exec.Command("nsenter", "--target", server.init, "--all", "--root", "journalctl", "-n", "30", "-o", "cat").CombinedOutput()
			t.Logf("the end of the server's journal:\n%s", out)
		}
	})

	must("", "label namespace default pod-security.kubernetes.io/enforce=restricted")
	must(coreDNSManifest+"---\n"+localPathConfig("test.invalid/busybox:1"), "create -f -")
	mustJudge(t, server.kubectl, nodes, podnet.Passed, "packets of 1450 bytes")

	portMTU := func(bytes string) {
		t.Helper()
		if out, err := s.inside("ip", "link", "set", "vb-node-2", "mtu", bytes).CombinedOutput(); err != nil {
			t.Fatalf("ip link: %v\n%s", err, out)
		}
	}
	portMTU("1400")
	mustJudge(t, server.kubectl, nodes, podnet.Failed, "packets of 1450 bytes do not", "networks.NAME.mtu")
	portMTU("1500")

	agent.must("iptables -I FORWARD -p udp --dport 53 -j DROP")
	mustJudge(t, server.kubectl, nodes, podnet.Failed, "the pod on node-2 cannot resolve")

	agent.must("iptables -I INPUT -p udp --dport 8472 -j DROP")
	mustJudge(t, server.kubectl, nodes, podnet.Failed, "even with small packets", "8472")

	// The site has no way to any registry.
	must(localPathConfig("test.invalid/busybox:2"), "replace -f -")
	mustJudge(t, server.kubectl, nodes, podnet.Skipped, "cannot be pulled")
}

// bootNode starts the container node-NUMBER with its own network on the site's bridge, and with containerd.
func (s *site) bootNode(number, other int) *container {
	s.t.Helper()
	for _, program := range []string{"coredns", "etcd", "kube-apiserver", "kubectl"} {
		if _, err := os.Stat(filepath.Join(bin, "deps", "bin", program)); err != nil {
			s.t.Skipf("it needs %s from: test/deps.sh release-check", program)
		}
	}
	c := s.boot(fmt.Sprint("node-", number), "--network-bridge=lan", "--bind-ro=/run/site/bin/deps:/opt/deps", "--system-call-filter=@keyring bpf")
	c.must(sh.WithArgs(nodeNetworkScript, siteNet, fmt.Sprint(number), fmt.Sprint(other)))
	c.must(containerdScript)
	return c
}

// kubectl is a podnet.Kubectl.
func (c *container) kubectl(ctx context.Context, stdin []byte, args ...string) ([]byte, error) {
	enter := []string{"--target", c.init, "--all", "--root", "--wd", "--", "/opt/deps/bin/kubectl", "--kubeconfig=/shared/kubeconfig"}
	cmd := exec.CommandContext(ctx, "nsenter", append(enter, args...)...)
	var stderr bytes.Buffer
	cmd.Env = []string{"HOME=/root"}
	cmd.Stdin = bytes.NewReader(stdin)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, &stderr)
	}
	return out, nil
}

// The lab's pods get the same verdicts, and the fix for a small MTU helps.
func podNetworkNeedsAFittingMTU(l *lab) {
	t := l.t
	kubectl := func(_ context.Context, stdin []byte, args ...string) ([]byte, error) {
		r := l.hlctl("exec", "k3s-1", "--", "sudo", "sh", "-c", "printf %s "+sh.Quote(string(stdin))+" | "+kubectlLine(args))
		if r.exit != 0 {
			return nil, errors.New(r.stderr)
		}
		return []byte(r.stdout), nil
	}
	mustJudge(t, kubectl, guestNames(2), podnet.Passed, "packets of 1450 bytes")
	l.fault("path-mtu", "pve2", "0")
	mustJudge(t, kubectl, guestNames(2), podnet.Failed, "8472")
	l.fault("path-mtu", "pve2", "1400")
	mustJudge(t, kubectl, guestNames(2), podnet.Failed, "networks.NAME.mtu")
	l.mustApply(l.writeEditedSpec(l.spec, func(d doc) { at(d, "networks", "lan")["mtu"] = 1400 }), 0)
	mustJudge(t, kubectl, guestNames(2), podnet.Passed, "packets of 1350 bytes")
}
