//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/sys/loopback/loopbacktest"
)

// apiServer is a real kube-apiserver with its etcd, on loopback. No controller and no kubelet runs.
type apiServer struct {
	t   *testing.T
	dir string
}

// startAPIServer starts one, and does not wait until it answers. It skips the test without the programs.
func startAPIServer(t *testing.T) *apiServer {
	t.Helper()
	programs := map[string]string{}
	for _, name := range []string{"kube-apiserver", "etcd", "kubectl"} {
		programs[name] = needsProgram(t, name)
	}

	a := &apiServer{t: t, dir: t.TempDir()}
	ports := ownPorts(t, 3)
	token := rand.Text()
	for name, text := range map[string]string{
		"accounts.key": string(accountsKey(t)),
		"tokens.csv":   token + ",admin,1,system:masters\n",
		"kubeconfig": fmt.Sprintf(`{current-context: real, contexts: [{name: real, context: {cluster: real, user: admin}}], users: [{name: admin, user: {token: %s}}],
			clusters: [{name: real, cluster: {server: "https://127.0.0.1:%d", certificate-authority: certs/apiserver.crt}}]}`, token, ports[2]),
		// The product's scripts find these two in place of a guest's. Of two kubeconfigs, kubectl takes the last.
		// After "--" it reads no flag, and without the variable it would turn to localhost:8080.
		"k3s":       fmt.Sprintf("#!/bin/sh\nshift\nKUBECONFIG='%[2]s' exec '%[1]s' \"$@\" --kubeconfig='%[2]s'\n", programs["kubectl"], filepath.Join(a.dir, "kubeconfig")),
		"systemctl": "#!/bin/sh\necho active\n",
	} {
		if err := os.WriteFile(filepath.Join(a.dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}

	etcd := fmt.Sprintf("http://127.0.0.1:%d", ports[0])
	startProgram(t, a.dir, programs["etcd"], "--data-dir=data", "--listen-client-urls="+etcd, "--advertise-client-urls="+etcd, fmt.Sprintf("--listen-peer-urls=http://127.0.0.1:%d", ports[1]))
	startProgram(t, a.dir, programs["kube-apiserver"], "--etcd-servers="+etcd, "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", fmt.Sprint("--secure-port=", ports[2]),
		"--endpoint-reconciler-type=none", "--cert-dir=certs", "--token-auth-file=tokens.csv", "--service-cluster-ip-range=10.43.0.0/16",
		"--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key", "--service-account-issuer=homelab-test",
		"--disable-admission-plugins=ServiceAccount,TaintNodesByCondition") // both rely on controllers
	return a
}

// accountsKey returns a key with which an API server signs the tokens of service accounts.
func accountsKey(t *testing.T) []byte {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der})
}

// ownPorts returns ports of 127.0.0.1 that are the test's.
func ownPorts(t *testing.T, n int) (ports []uint16) {
	t.Helper()
	for range n {
		ports = append(ports, netip.MustParseAddrPort(loopbacktest.Address(t)).Port())
	}
	return ports
}

// run runs a script of the product as a server would.
func (a *apiServer) run(script, stdin string) result {
	a.t.Helper()
	cmd := inOwnSession(exec.Command("sh", "-c", strings.ReplaceAll(script, " PATH=", " PATH="+a.dir+":")))
	cmd.Env = []string{"GOMAXPROCS=1", "GOGC=400", "HOME=" + a.dir, "PATH=" + a.dir + ":" + cmp.Or(os.Getenv("PATH"), "/usr/bin")}
	var stdout, stderr bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &stdout, &stderr
	began := time.Now()
	var exit *exec.ExitError
	if err := cmd.Run(); err != nil && !errors.As(err, &exit) {
		a.t.Fatal(err)
	}
	return result{[]string{script}, stdout.String(), stderr.String(), cmd.ProcessState.ExitCode(), time.Since(began)}
}

// must runs a script that prepares the server.
func (a *apiServer) must(script, stdin string) {
	a.t.Helper()
	a.run(script, stdin).mustExit(a.t, 0)
}
