package cli

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/cli/clitest"
)

// The cluster is added once as a context to the user's kubeconfig. The other contexts are unchanged.
func TestKubeconfigIsMerged(t *testing.T) {
	r := newRig(t)
	file := filepath.Join(t.TempDir(), "kube", "config")
	t.Setenv("KUBECONFIG", file)
	clitest.Wants(t, r.Run("kubeconfig", "--merge"), 0, "kubectl --context homelab get nodes")

	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(strings.ReplaceAll(string(text), "homelab", "work")), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		clitest.Wants(t, r.Run("kubeconfig", "--merge"), 0)
	}
	merged := clitest.ReadFile(t, file)
	clitest.Contains(t, merged, "current-context: work")
	for _, entry := range []string{"name: homelab", "name: work"} {
		if n := strings.Count(merged, entry); n != 3 {
			t.Errorf("got %q %d times, want 3:\n%s", entry, n, merged)
		}
	}

	if err := os.WriteFile(file, []byte("}"), 0o600); err != nil {
		t.Fatal(err)
	}
	clitest.Wants(t, r.Run("kubeconfig", "--merge"), 1, "was not changed")
}

// Many people already have a context named homelab, and a kubeconfig that is a link into their dotfiles.
func TestMergeKeepsTheCredentialsOfAnotherCluster(t *testing.T) {
	r := newRig(t)
	const old = "clusters: [{name: homelab, cluster: {certificate-authority-data: b3RoZXI=}}]\n"
	file := filepath.Join(t.TempDir(), "dotfile")
	link := filepath.Join(t.TempDir(), "config")
	if err := errors.Join(os.WriteFile(file, []byte(old), 0o600), os.Symlink(file, link)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("KUBECONFIG", link)

	clitest.Wants(t, r.Run("kubeconfig", "--merge"), 0, "The old file is saved as "+link)
	clitest.Wants(t, r.Run("kubeconfig", "--merge"), 0)

	copies, _ := filepath.Glob(link + ".old-*")
	if len(copies) != 1 {
		t.Fatalf("copies = %q, want one", copies)
	}
	clitest.Contains(t, clitest.ReadFile(t, copies[0]), old)
	clitest.Contains(t, clitest.ReadFile(t, file), "current-context: homelab")
}

// A command that new users are likely to try either works, or suggests the right command.
func TestCommonFirstGuessesWorkOrGetSuggestions(t *testing.T) {
	r := newRig(t)
	for line, want := range map[string]string{
		"get nodes": "did you mean guests?", "nodes": "did you mean k3s?", "logs k3s-1": "did you mean hlctl guests logs or hlctl k3s logs?",
		"upgrade": "hlctl hosts upgrade or hlctl k3s upgrade or update", "recreate k3s-1": "for help: hlctl guests --help", "stauts": "did you mean status?",
		"guests add k3s-6": "edit homelab.yaml, then: hlctl apply", "repair k3s-1": "did you mean apply?", "etcd": "did you mean k3s?",
		"scale worker 2": "edit homelab.yaml, then: hlctl apply", "explain guests": "did you mean schema or why?", "export": "hlctl spec > homelab.yaml",
		"apply --auto-approve": "add --yes", "apply -auto-approve": "add --yes", "destroy -f homelab.yaml": "destroy reads no file",
	} {
		clitest.Wants(t, r.Run(strings.Fields(line)...), 1, want)
	}
	clitest.Wants(t, r.Run("guests", "ls"), 0)
	clitest.Wants(t, r.Run("plan", "homelab.yaml"), 0, "nothing to do")
	clitest.Wants(t, r.Run("plan", "homelab.yaml", "-f", "homelab.yaml"), 1, "hlctl plan --help")
}

// With an endpoint in the Spec, another kubeconfig would have the same address.
func TestKubeconfigSuggestsRefetchOnlyWithoutEndpoint(t *testing.T) {
	status := healthyStatus()
	node := status.GetCluster().GetNodes()[0]
	node.Name = "k3s-1"
	node.Address = "192.0.2.21"
	for server, want := range map[string]string{
		"https://192.0.2.21:6443": "The context uses the server k3s-1 (https://192.0.2.21:6443). If that server is down, run this command again.",
		"https://192.0.2.50:6443": "The context uses https://192.0.2.50:6443.",
	} {
		if got := serverText(server, status); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
