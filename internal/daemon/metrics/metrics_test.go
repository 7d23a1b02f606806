package metrics_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/homeiac/homelab/internal/config"
	"github.com/homeiac/homelab/internal/daemon/metrics"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

const token = "correct-horse-battery-staple"

var quiet = slog.New(slog.DiscardHandler)

// fleet is a CA with its folder.
type fleet struct {
	t   *testing.T
	ca  *pki.CA
	dir string
}

func newFleet(t *testing.T, name string) *fleet {
	t.Helper()
	ca, err := pki.NewCA(name, time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	f := &fleet{t, ca, t.TempDir()}
	f.write("ca.pem", ca.Cert())
	return f
}

func (f *fleet) write(name string, data []byte) string {
	f.t.Helper()
	file := filepath.Join(f.dir, name)
	if err := os.WriteFile(file, data, 0o600); err != nil {
		f.t.Fatal(err)
	}
	return file
}

func (f *fleet) issue(role, name string) (cert, key string) {
	f.t.Helper()
	pair, err := f.ca.Issue(pki.Identity{Role: role, Name: name}, time.Hour, time.Now())
	if err != nil {
		f.t.Fatal(err)
	}
	return f.write(role+"-"+name+".pem", pair.Cert), f.write(role+"-"+name+".key", pair.Key)
}

func (f *fleet) creds(role, name string) *rpc.Credentials {
	f.t.Helper()
	cert, key := f.issue(role, name)
	creds, err := rpc.LoadTLS(filepath.Join(f.dir, "ca.pem"), cert, key)
	if err != nil {
		f.t.Fatal(err)
	}
	return creds
}

// scrape sends a request as Prometheus does. role and issuer describe the client certificate.
func (f *fleet) scrape(t *testing.T, address, token, role string, issuer *fleet) (code int, text string, err error) {
	t.Helper()
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(f.ca.Cert())
	cfg := &tls.Config{RootCAs: pool, ServerName: pki.ServerName(pki.RoleAgent), MinVersion: tls.VersionTLS12}
	if role != "" {
		cert, key := issuer.issue(role, "prometheus")
		pair, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			t.Fatal(err)
		}
		// Send the certificate even if the server would not accept it.
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	transport := &http.Transport{TLSClientConfig: cfg}
	defer transport.CloseIdleConnections()

	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+address+"/metrics", nil)
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}

	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(body), err
}

func (f *fleet) serve(t *testing.T, cfg config.Metrics, creds *rpc.Credentials, more ...prometheus.Collector) string {
	t.Helper()
	cfg.Listen = "127.0.0.1:0"
	s, err := metrics.Listen(t.Context(), cfg, creds, quiet, more...)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- s.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return s.Addr().String()
}

func TestScrapeAuthorization(t *testing.T) {
	f := newFleet(t, "home")
	other := newFleet(t, "home")
	creds := f.creds(pki.RoleAgent, "pve1")
	file := f.write("token", []byte(token+"\n"))
	byToken := config.Metrics{TokenFile: file}
	byCert := config.Metrics{ClientCertificates: true}
	both := config.Metrics{TokenFile: file, ClientCertificates: true}

	for _, c := range []struct {
		name        string
		cfg         config.Metrics
		token, role string
		of          *fleet
		code        int // 0 if the connection must fail
	}{
		{name: "the token", cfg: byToken, token: token, role: "", of: nil, code: 200},
		{name: "no token", cfg: byToken, token: "", role: "", of: nil, code: 401},
		{name: "another token", cfg: byToken, token: token + "x", role: "", of: nil, code: 401},
		{name: "a certificate where the token is asked for", cfg: byToken, token: "", role: pki.RoleViewer, of: f, code: 401},
		{name: "a viewer", cfg: byCert, token: "", role: pki.RoleViewer, of: f, code: 200},
		{name: "an admin", cfg: byCert, token: "", role: pki.RoleAdmin, of: f, code: 200},
		{name: "another agent", cfg: byCert, token: "", role: pki.RoleAgent, of: f, code: 401},
		{name: "nobody's certificate", cfg: byCert, token: "", role: "", of: nil, code: 401},
		{name: "a token where a certificate is asked for", cfg: byCert, token: token, role: "", of: nil, code: 401},
		{name: "another fleet's certificate", cfg: byCert, token: "", role: pki.RoleAdmin, of: other, code: 0},
		{name: "either: the token", cfg: both, token: token, role: "", of: nil, code: 200},
		{name: "either: a viewer", cfg: both, token: "", role: pki.RoleViewer, of: f, code: 200},
		{name: "either: neither", cfg: both, token: "", role: "", of: nil, code: 401},
	} {
		t.Run(c.name, func(t *testing.T) {
			code, text, err := f.scrape(t, f.serve(t, c.cfg, creds), c.token, c.role, c.of)
			if wantErr := c.code == 0; (err != nil) != wantErr {
				t.Fatalf("scrape = %v, want an error: %t", err, wantErr)
			}
			if code != c.code {
				t.Fatalf("status = %d, want %d: %s", code, c.code, text)
			}

			if has := strings.Contains(text, `homelab_certificate_expiry_timestamp_seconds{name="pve1",role="agent"} 1.`); has != (c.code == 200) {
				t.Errorf("certificate told %v:\n%s", has, text)
			}
			if strings.Contains(text, token) {
				t.Error("the answer contains the token")
			}
		})
	}
}

func TestListenRejectsAnUnusableTokenFile(t *testing.T) {
	f := newFleet(t, "home")
	creds := f.creds(pki.RoleAgent, "pve1")
	for name, file := range map[string]string{
		"missing": filepath.Join(f.dir, "none"), "empty": f.write("empty", []byte("\n")), "short": f.write("short", []byte("secret")),
		"two words": f.write("words", []byte("one two three four five six")),
	} {
		_, err := metrics.Listen(t.Context(), config.Metrics{Listen: "127.0.0.1:0", TokenFile: file}, creds, quiet)
		if !errors.Is(err, errdefs.ErrInvalid) || !strings.Contains(err.Error(), "metrics.tokenFile") {
			t.Errorf("%s: Listen = %v, want ErrInvalid that names the setting", name, err)
		}
	}
}

func TestListenWithoutAnAddressStartsNoServer(t *testing.T) {
	s, err := metrics.Listen(t.Context(), config.Metrics{}, nil, quiet)
	if err != nil {
		t.Fatalf("Listen: %v", err)
	}
	if s != nil {
		t.Fatalf("Listen = %v, want no server", s)
	}
	if err := s.Run(t.Context()); err != nil {
		t.Errorf("Run: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Errorf("Close: %v", err)
	}
}
