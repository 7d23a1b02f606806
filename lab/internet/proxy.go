package internet

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/homeiac/homelab/internal/guestos/catalogue"
	"github.com/homeiac/homelab/internal/k3s"
)

// proxyTimeout bounds the wait for a request.
const proxyTimeout = 30 * time.Second

// siteNames returns the host names that exist.
func siteNames() (names []string) {
	addresses := []string{k3s.OfficialScript, k3s.OfficialReleases, k3s.OfficialChannels}
	for _, named := range catalogue.Images {
		addresses = append(addresses, named.URL, named.Checksums)
	}
	for _, address := range addresses {
		if u, err := url.Parse(address); err == nil && !slices.Contains(names, u.Host) {
			names = append(names, u.Host)
		}
	}
	return names
}

// trustDir holds only the certificate of the sites.
func (n Internet) trustDir() string { return filepath.Join(n.Dir, "trusted") }

func (n Internet) certFile() string { return filepath.Join(n.trustDir(), "sites.pem") }
func (n Internet) keyFile() string  { return filepath.Join(n.Dir, "sites.key") }

// Env returns the variables that send a program to the proxy at that address. SSL_CERT_FILE stays free for tests.
func (n Internet) Env(proxy string) []string {
	return []string{"HTTPS_PROXY=http://" + proxy, "HTTP_PROXY=http://" + proxy, "NO_PROXY=", "no_proxy=", "SSL_CERT_DIR=" + n.trustDir()}
}

// Create makes the folder and the certificate of the sites, unless they exist.
func (n Internet) Create(now time.Time) error {
	if _, err := os.Stat(n.certFile()); err == nil {
		return nil
	}

	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	template := &x509.Certificate{NotBefore: now.Add(-time.Hour), NotAfter: now.AddDate(10, 0, 0), DNSNames: siteNames()}
	template.Subject.CommonName = "the internet of a lab"
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}

	return errors.Join(os.MkdirAll(n.trustDir(), 0o755),
		os.WriteFile(n.keyFile(), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600),
		os.WriteFile(n.certFile(), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o644))
}

// Serve runs the proxy of one host until ctx is done. It closes ln.
func (n Internet) Serve(ctx context.Context, ln net.Listener, host string) error {
	defer ln.Close()
	cert, err := tls.LoadX509KeyPair(n.certFile(), n.keyFile())
	if err != nil {
		return err
	}
	server := &http.Server{Handler: n, ReadHeaderTimeout: proxyTimeout, TLSConfig: &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12}}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	err = server.ServeTLS(tunnels{ln, n.downFile(host)}, "", "")
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// tunnels accepts the connections that have asked a proxy for one of the sites.
type tunnels struct {
	net.Listener
	downFile string
}

func (t tunnels) Accept() (net.Conn, error) {
	for {
		conn, err := t.Listener.Accept()
		if err != nil || t.connect(conn) {
			return conn, err
		}
		_ = conn.Close()
	}
}

// connect answers the request to the proxy, and reports whether the tunnel is open. A client sends nothing more
// before that answer, so the buffer takes no byte of the tunnel.
func (t tunnels) connect(conn net.Conn) bool {
	_ = conn.SetReadDeadline(time.Now().Add(proxyTimeout))
	req, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return false
	}
	_ = conn.SetReadDeadline(time.Time{})

	status := "200 OK"
	open := false
	switch _, err := os.Stat(t.downFile); {
	case err == nil:
		status = "502 network is unreachable"
	case req.Method != http.MethodConnect || !slices.Contains(siteNames(), req.URL.Hostname()):
		status = "502 the lab's internet has no such site"
	default:
		open = true
	}

	_, err = io.WriteString(conn, "HTTP/1.1 "+status+"\r\n\r\n")
	return open && err == nil
}
