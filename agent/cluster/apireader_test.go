package cluster

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/homeiac/homelab/agent/guest/guesttest"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
	"github.com/homeiac/homelab/test/expect"
)

// kubeconfigFor returns a k3s.yaml in which the server's own certificate is both the CA and the client's certificate.
func kubeconfigFor(t *testing.T, api *httptest.Server) string {
	t.Helper()
	key, err := x509.MarshalPKCS8PrivateKey(api.TLS.Certificates[0].PrivateKey)
	expect.NoError(t, "encode the key", err)

	encode := func(kind string, der []byte) string {
		return base64.StdEncoding.EncodeToString(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return fmt.Sprintf("clusters: [{cluster: {server: 'https://127.0.0.1:6443', certificate-authority-data: %[1]s}}]\n"+
		"users: [{user: {client-certificate-data: %[1]s, client-key-data: %[2]s}}]\n",
		encode("CERTIFICATE", api.Certificate().Raw), encode("PRIVATE KEY", key))
}

func TestAPIReaderRunsKubectlOnlyWithoutADirectAnswer(t *testing.T) {
	api := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != string(k3s.AllPods):
			http.Error(w, `{"kind":"List","items":["refusal"]}`, http.StatusForbidden)
		case r.FormValue("continue") == "":
			_, _ = io.WriteString(w, `{"kind":"PodList","metadata":{"continue":"a+b"},"items":["first"]}`)
		default:
			fmt.Fprintf(w, `{"kind":"PodList","items":[%q]}`, r.FormValue("continue"))
		}
	}))
	api.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	api.StartTLS()
	defer api.Close()

	kubeconfig := kubeconfigFor(t, api)
	tunnel := map[string]string{"127.0.0.1": api.Listener.Addr().String()}
	for name, tc := range map[string]struct {
		kubeconfig string
		forward    map[string]string
		collection k3s.Collection
		want       []string
	}{
		"all pages are read directly": {kubeconfig, tunnel, k3s.AllPods, []string{"first", "a+b"}},
		"the API refuses":             {kubeconfig, tunnel, k3s.AllNodes, []string{"kubectl"}},
		"sshd forwards nothing":       {kubeconfig, nil, k3s.AllPods, []string{"kubectl"}},
		"the kubeconfig is missing":   {"", tunnel, k3s.AllPods, []string{"kubectl"}},
	} {
		t.Run(name, func(t *testing.T) {
			s, want, srv := newGuest(t, func(cmd sshtest.Command) int {
				output := `{"kind":"List","items":["kubectl"]}`
				if script, _ := guesttest.Script(cmd); script == k3s.ReadFileScript(k3s.Kubeconfig) {
					output = tc.kubeconfig
				}
				_, _ = io.WriteString(cmd.Stdout, output)
				return 0
			})
			srv.Lock()
			srv.Forward = tc.forward
			srv.Unlock()
			sh, err := s.Guests.Open(t.Context(), want)
			expect.NoError(t, "open a shell", err)
			defer sh.Close()

			got, err := list[string](t.Context(), openAPIReader(t.Context(), sh), tc.collection)
			expect.NoError(t, "list", err)
			expect.DeepEqual(t, "items", got, tc.want)
		})
	}
}
