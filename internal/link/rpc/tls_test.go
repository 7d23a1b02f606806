package rpc_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

// wantDenied fails unless err is ErrDenied, has one line, and contains all the parts.
func wantDenied(t *testing.T, err error, parts ...string) {
	t.Helper()
	if !errors.Is(err, errdefs.ErrDenied) {
		t.Fatalf("not denied: %q: %v", errdefs.KindOf(err), err)
	}
	for _, p := range parts {
		if !strings.Contains(err.Error(), p) {
			t.Errorf("%q does not say %q", err, p)
		}
	}
	if strings.ContainsAny(err.Error(), "\n") {
		t.Errorf("%q is not one sentence", err)
	}
}

func TestConnectionAuthorization(t *testing.T) {
	f := newFleet(t, "home")
	other := newFleet(t, "home")
	agent := f.creds(pki.RoleAgent, "pve1")
	addr := serve(t, agent, echoHandlers(), quiet)
	admin := f.creds(pki.RoleAdmin, "me")

	t.Run("one of the fleet may", func(t *testing.T) {
		conn := dial(t, rpc.Target{Address: addr, Name: "pve1", Credentials: admin})
		wantAnswer(t, conn, echoMethod, "hello", "hello")
	})

	t.Run("our certificate expired", func(t *testing.T) {
		creds := f.expiredCreds(pki.RoleAdmin, "late")
		creds.RenewCommand = "hlctl trust"
		_, err := call(t, dial(t, rpc.Target{Address: addr, Credentials: creds}), echoMethod, "")
		wantDenied(t, err, "admin-late.pem of admin@late expired on", "to get a new certificate: hlctl trust")
	})

	t.Run("our certificate is of another CA", func(t *testing.T) {
		// This client trusts the fleet's CA, but another CA issued its certificate.
		other.issue(pki.RoleAdmin, "stranger", time.Now())
		creds, err := rpc.LoadTLS(f.path("ca.pem"), other.path("admin-stranger.pem"), other.path("admin-stranger-key.pem"))
		if err != nil {
			t.Fatal(err)
		}
		for range 20 { // the server refuses after our handshake, so repeat to rule out lucky timing
			_, err = call(t, dial(t, rpc.Target{Address: addr, Credentials: creds}), echoMethod, "")
			wantDenied(t, err, "agent at "+addr+" refuses the certificate", "unknown certificate authority", "openssl x509")
			if !rpc.IsOtherRoot(err) {
				t.Fatalf("not marked as another root: %v", err)
			}
		}
	})

	t.Run("the server is of another CA", func(t *testing.T) {
		_, err := call(t, dial(t, rpc.Target{Address: addr, Credentials: other.creds(pki.RoleAdmin, "me")}), echoMethod, "")
		wantDenied(t, err, "has a certificate that the CA in "+other.path("ca.pem")+" did not issue", "openssl x509")
		if !rpc.IsOtherRoot(err) {
			t.Errorf("not marked as another root: %v", err)
		}
	})

	t.Run("the server has another role", func(t *testing.T) {
		_, err := call(t, dial(t, rpc.Target{Address: addr, Role: pki.RoleController, Credentials: admin}), echoMethod, "")
		wantDenied(t, err, "should be controller but is agent@pve1", "openssl s_client")
	})

	t.Run("the server has another name", func(t *testing.T) {
		_, err := call(t, dial(t, rpc.Target{Address: addr, Name: "pve2", Credentials: admin}), echoMethod, "")
		wantDenied(t, err, "should be agent@pve2 but is agent@pve1", "openssl s_client")
	})

	t.Run("the server's certificate expired", func(t *testing.T) {
		addr := serve(t, f.expiredCreds(pki.RoleAgent, "old"), echoHandlers(), quiet)
		_, err := call(t, dial(t, rpc.Target{Address: addr, Name: "old", Credentials: admin}), echoMethod, "")
		wantDenied(t, err, "has a certificate that is not valid now", "renew the certificate of agent@old", "openssl s_client")
		if rpc.IsOtherRoot(err) {
			t.Errorf("marked as another root: %v", err)
		}
	})

	t.Run("a person's certificate does not make a server", func(t *testing.T) {
		addr := serve(t, f.creds(pki.RoleAdmin, "posing"), echoHandlers(), quiet)
		_, err := call(t, dial(t, rpc.Target{Address: addr, Role: pki.RoleAdmin, Credentials: admin}), echoMethod, "")
		wantDenied(t, err, "its certificate is not accepted")
	})
}

// The test sends what our own gRPC client would not: no certificate, an expired certificate, and an older TLS version.
func TestServerRefusesInvalidTLSClients(t *testing.T) {
	f := newFleet(t, "home")
	log := new(buffer)
	creds := f.creds(pki.RoleAgent, "pve1")
	creds.Log = log.logger()
	addr := serve(t, creds, echoHandlers(), quiet)

	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(f.ca.Cert())
	f.expiredCreds(pki.RoleAdmin, "late")
	late, err := tls.LoadX509KeyPair(f.path("admin-late.pem"), f.path("admin-late-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	f.creds(pki.RoleAdmin, "me")
	good, err := tls.LoadX509KeyPair(f.path("admin-me.pem"), f.path("admin-me-key.pem"))
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		name string
		cfg  *tls.Config
		want string
	}{
		{"no certificate", &tls.Config{MinVersion: tls.VersionTLS13}, "certificate required"},
		{"expired certificate", &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{late}}, "expired certificate"},
		{"TLS 1.2", &tls.Config{MinVersion: tls.VersionTLS12, MaxVersion: tls.VersionTLS12, Certificates: []tls.Certificate{good}}, "protocol version not supported"},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.cfg.RootCAs = pool
			c.cfg.ServerName = "agent.homelab.internal"
			c.cfg.NextProtos = []string{"h2"}
			d := &tls.Dialer{Config: c.cfg}
			conn, err := d.DialContext(t.Context(), "tcp", addr)
			if err == nil {
				_, err = conn.Read(make([]byte, 1))
				_ = conn.Close()
			}
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v, want %q", err, c.want)
			}
		})
	}

	if !strings.Contains(log.String(), "caller refused") {
		t.Errorf("refusals are not logged: %q", log)
	}
}

func TestNewFilesAreUsedWithoutRestart(t *testing.T) {
	f := newFleet(t, "home")
	addr := serve(t, f.expiredCreds(pki.RoleAgent, "pve1"), echoHandlers(), quiet)
	creds := f.expiredCreds(pki.RoleAdmin, "me")
	if _, err := call(t, dial(t, rpc.Target{Address: addr, Credentials: creds}), echoMethod, ""); !errors.Is(err, errdefs.ErrDenied) {
		t.Fatal(err)
	}
	f.issue(pki.RoleAdmin, "me", time.Now())
	f.issue(pki.RoleAgent, "pve1", time.Now())
	if _, err := call(t, dial(t, rpc.Target{Address: addr, Credentials: creds}), echoMethod, ""); err != nil {
		t.Fatal(err)
	}
	// After a file breaks, the last good credentials stay in use.
	if err := os.WriteFile(f.path("admin-me.pem"), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := call(t, dial(t, rpc.Target{Address: addr, Credentials: creds}), echoMethod, ""); err != nil {
		t.Fatal(err)
	}
	if got, want := creds.Identity(), (pki.Identity{Fleet: "home", Role: pki.RoleAdmin, Name: "me"}); got != want {
		t.Errorf("identity %v, want %v", got, want)
	}
}

func TestLoadTLSNamesTheFile(t *testing.T) {
	f := newFleet(t, "home")
	f.creds(pki.RoleAdmin, "me")
	ca := f.path("ca.pem")
	cert := f.path("admin-me.pem")
	key := f.path("admin-me-key.pem")

	for _, c := range []struct{ ca, cert, key, want string }{
		{ca: f.path("none.pem"), cert: cert, key: key, want: "none.pem"},
		{ca: key, cert: cert, key: key, want: "contains no CA certificate"},
		{ca: ca, cert: cert, key: f.path("ca-key.pem"), want: "admin-me.pem"},
		{ca: ca, cert: ca, key: f.path("ca-key.pem"), want: "not the certificate of a fleet"},
	} {
		_, err := rpc.LoadTLS(c.ca, c.cert, c.key)
		expect.Error(t, err, errdefs.ErrInvalid, c.want)
	}
}

func TestFilesAreForTheirOwnerOnly(t *testing.T) {
	f := newFleet(t, "home")
	f.creds(pki.RoleAdmin, "me")
	for _, name := range []string{"ca.pem", "ca-key.pem", "admin-me.pem", "admin-me-key.pem"} {
		st, err := os.Stat(f.path(name))
		if err != nil {
			t.Fatal(err)
		}
		if st.Mode() != fs.FileMode(0o600) {
			t.Errorf("%s has mode %s", name, st.Mode())
		}
	}

	ca, err := pki.LoadCA(f.path("ca.pem"), f.path("ca-key.pem"), nil)
	if err != nil {
		t.Fatalf("LoadCA: %v", err)
	}
	if got, want := ca.Fleet(), "home"; got != want {
		t.Errorf("Fleet = %q, want %q", got, want)
	}
}

func TestCAIssuesOnlyValidNamesOfItsFleet(t *testing.T) {
	f := newFleet(t, "home")
	for _, id := range []pki.Identity{
		{Fleet: "other", Role: pki.RoleAdmin, Name: "me"},
		{Role: "root", Name: "me"},
		{Role: pki.RoleAdmin, Name: ""},
		{Role: pki.RoleAdmin, Name: "a/b"},
		{Role: pki.RoleAdmin, Name: "../x"},
		{Role: pki.RoleAgent, Name: "pve1?x"},
	} {
		if _, err := f.ca.Issue(id, time.Hour, time.Now()); !errors.Is(err, errdefs.ErrInvalid) {
			t.Errorf("Issue(%+v) = %v, want ErrInvalid", id, err)
		}
	}
}
