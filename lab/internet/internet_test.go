package internet

import (
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/guestos/catalogue"
	"github.com/homeiac/homelab/internal/k3s"
)

// proxyClient sends all its requests to the proxy of pve1.
type proxyClient struct {
	Internet
	t      *testing.T
	client *http.Client
}

func newProxyClient(t *testing.T) proxyClient {
	t.Helper()
	n := Internet{Dir: t.TempDir(), Stable: "v1.35.0+k3s1"}
	if err := n.Create(time.Now()); err != nil {
		t.Fatal(err)
	}
	ln, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func(ctx context.Context) { _ = n.Serve(ctx, ln, "pve1") }(t.Context())
	roots := x509.NewCertPool()
	if cert, err := os.ReadFile(n.certFile()); !roots.AppendCertsFromPEM(cert) {
		t.Fatalf("no certificate: %v", err)
	}
	return proxyClient{n, t, &http.Client{
		Transport: &http.Transport{
			Proxy: http.ProxyURL(&url.URL{Scheme: "http", Host: ln.Addr().String()}), TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
			DisableKeepAlives: true,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// get returns the body, or the error's text.
func (v proxyClient) get(address string) string {
	req, _ := http.NewRequestWithContext(v.t.Context(), http.MethodGet, address, nil)
	resp, err := v.client.Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return string(body)
}

func TestEveryNamedImageIsInItsList(t *testing.T) {
	v := newProxyClient(t)
	for _, named := range catalogue.Images {
		content := []byte(v.get(named.URL))
		list := v.get(named.Checksums)

		listed := strings.Contains(list, fmt.Sprintf("%x", sha256.Sum256(content))) || strings.Contains(list, fmt.Sprintf("%x", sha512.Sum512(content)))
		if !listed {
			t.Errorf("the checksum of %s, %d bytes, is not in:\n%s", named.Name, len(content), list)
		}
		if file := path.Base(named.URL); !strings.Contains(list, file) {
			t.Errorf("the name %s is not in:\n%s", file, list)
		}
	}
}

func TestMoveChannelAndSetDown(t *testing.T) {
	v := newProxyClient(t)
	if err := v.MoveChannel("stable", "v1.35.2+k3s1"); err != nil {
		t.Fatal(err)
	}
	for channel, want := range map[string]string{"stable": "/tag/v1.35.2+k3s1", "v1.35": "/tag/v1.35.2+k3s1", "v1.34": "/tag/v1.34.3+k3s1", "v1.99": "404"} {
		if got := v.get(k3s.OfficialChannels + "/" + channel); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", channel, got, want)
		}
	}
	if got := v.get("https://example.invalid"); !strings.Contains(got, "no such site") {
		t.Errorf("another site: %s", got)
	}
	if err := v.SetDown("pve1", true); err != nil {
		t.Fatal(err)
	}
	if got := v.get(k3s.OfficialScript); !strings.Contains(got, "unreachable") {
		t.Errorf("without internet: %.80s", got)
	}
}
