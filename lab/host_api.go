package lab

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"
	"uuid"

	"github.com/homeiac/homelab/lab/pve"
)

// apiPoll is how often a machine checks whether its API port is to be closed.
const apiPoll = 100 * time.Millisecond

// The files of a host's certificates. As in Proxmox, a custom certificate replaces the node's own.
const (
	ownCertificate    = "pve-ssl.pem"
	customCertificate = "pveproxy-ssl.pem"
)

// apiTokens are the API tokens of each lab, with their files in its folder.
var apiTokens = []struct{ file, id, role string }{
	{"api.token", "homelab@pve!look", "PVEAuditor"},
	{"no-rights.token", "nobody@pve!look", ""},
}

// addTokens creates the lab's API tokens in the cluster of a new host.
func (l *Lab) addTokens(name string) error {
	h, err := pve.Open(l.hostDir(name))
	if err != nil {
		return err
	}

	for _, t := range apiTokens {
		err := writeIfMissing(l.path(t.file), 0o600, func() ([]byte, error) { return []byte(t.id + "=" + uuid.NewV4().String() + "\n"), nil })
		if err != nil {
			return err
		}
		token, err := os.ReadFile(l.path(t.file))
		if err != nil {
			return err
		}
		_, secret, _ := strings.Cut(strings.TrimSpace(string(token)), "=")
		if err := h.AddToken(t.id, secret, t.role); err != nil {
			return err
		}
	}
	return nil
}

// certificate returns the certificate that a host's pveproxy shows now.
func (l *Lab) certificate(host string) (*tls.Certificate, error) {
	text, err := os.ReadFile(filepath.Join(l.hostDir(host), customCertificate))
	if errors.Is(err, fs.ErrNotExist) {
		text, err = os.ReadFile(filepath.Join(l.hostDir(host), ownCertificate))
	}
	if err != nil {
		return nil, err
	}
	cert, err := tls.X509KeyPair(text, text)
	return &cert, err
}

// serveAPI serves the simulated API on the port of the real one, and counts TLS handshakes. Agents and controllers must not connect.
func (m *Machine) serveAPI(ctx context.Context) error {
	i, err := m.lab.hostIndex(m.name)
	if err != nil {
		return err
	}
	err = writeIfMissing(filepath.Join(m.lab.hostDir(m.name), ownCertificate), 0o600, func() ([]byte, error) {
		return pve.NewCertificate(m.name, m.lab.hostAddress(i), time.Now().AddDate(2, 0, -1))
	})
	if err != nil {
		return err
	}

	address := net.JoinHostPort(m.lab.hostAddress(i), fmt.Sprint(apiPort))
	tick := time.NewTicker(apiPoll)
	defer tick.Stop()
	var ln net.Listener
	defer func() {
		if ln != nil {
			_ = ln.Close()
		}
	}()

	for {
		_, err := os.Stat(m.lab.apiClosedFile(m.name))
		switch closed := err == nil; {
		case closed && ln != nil:
			_ = ln.Close()
			ln = nil
		case !closed && ln == nil:
			var lc net.ListenConfig
			if ln, err = lc.Listen(ctx, "tcp", address); err != nil {
				return err
			}
			go m.acceptAPI(ln)
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
}

// acceptAPI serves until the listener is closed.
func (m *Machine) acceptAPI(ln net.Listener) {
	config := &tls.Config{
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			m.countAPI(hello.Conn.RemoteAddr().String())
			return m.lab.certificate(m.name)
		},
		MinVersion: tls.VersionTLS12,
	}
	for {
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		go pve.ServeAPI(m.lab.hostDir(m.name), tls.Server(conn, config))
	}
}

// apiConnections returns the file with one line for each TLS handshake at port 8006.
func (l *Lab) apiConnections(host string) string {
	return filepath.Join(l.hostDir(host), "api-connections")
}

func (m *Machine) countAPI(from string) {
	f, err := os.OpenFile(m.lab.apiConnections(m.name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		m.log.Warn("count a connection to the API port", "error", err)
		return
	}
	defer f.Close()
	fmt.Fprintln(f, time.Now().UTC().Format(time.RFC3339Nano), from)
}

// apiClosedFile is there while a host's API port is closed.
func (l *Lab) apiClosedFile(host string) string {
	return filepath.Join(l.hostDir(host), pve.APIClosedFile)
}

func (l *Lab) faultAPIClose(target string, values []string) error {
	_, off, err := l.openFaultTarget(target, values)
	if err != nil {
		return err
	}
	if _, ok := l.hostProcess(target); !ok || l.isOff(target) {
		return l.markAPI(target, !off)
	}
	return l.closeAPI(target, !off)
}

func (l *Lab) markAPI(host string, closed bool) error {
	if closed {
		return writeFile(l.apiClosedFile(host), nil, 0o644)
	}
	return os.RemoveAll(l.apiClosedFile(host))
}

// closeAPI closes or opens the API port of a running host, and waits for that.
func (l *Lab) closeAPI(host string, closed bool) error {
	i, err := l.hostIndex(host)
	if err != nil {
		return err
	}
	if err := l.markAPI(host, closed); err != nil {
		return err
	}
	// Binding the port shows whether it is free. A connection would be counted.
	return await(5*time.Second, fmt.Sprintf("port %d of %s to change", apiPort, host), func() bool {
		return portFree(l.hostAddress(i), apiPort) == closed
	})
}

func (l *Lab) faultAPICert(target string, values []string) error {
	i, err := l.hostIndex(target)
	if err != nil {
		return err
	}

	file := filepath.Join(l.hostDir(target), customCertificate)
	name := target
	address := l.hostAddress(i)
	notAfter := time.Now().AddDate(1, 0, 0)
	switch strings.Join(values, " ") {
	case "off":
		return os.RemoveAll(file)
	case "expired", "":
		notAfter = time.Now().AddDate(0, 0, -1)
	case "other-name":
		name = "old-name"
		address = l.address(253)
	case "replaced":
	default:
		return fmt.Errorf("takes expired, replaced, other-name or off, got %q", values)
	}

	text, err := pve.NewCertificate(name, address, notAfter)
	if err != nil {
		return err
	}
	return writeFile(file, text, 0o600)
}
