package pveapi

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/cli/discover"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/lab/pve"
)

const secret = "00000000-0000-0000-0000-000000000000"

// proxy is a TLS server that closes each connection after one raw answer.
type proxy struct {
	at       Address
	cert     atomic.Pointer[tls.Certificate]
	requests atomic.Int32
	trust    Trust
}

func startProxyWith(t *testing.T, answer func(*http.Request) string) *proxy {
	t.Helper()
	p := &proxy{trust: Trust{PinFile: filepath.Join(t.TempDir(), "new", "pins")}}
	p.trust.Fingerprint = p.renew(t, "127.0.0.1", time.Hour)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		p.requests.Add(1)
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			_, _ = io.WriteString(conn, answer(req))
			_ = conn.Close()
		}
	}))
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.Listener = tls.NewListener(s.Listener, &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return p.cert.Load(), nil }})
	s.Start()
	t.Cleanup(s.Close)
	p.at.Host, p.at.Port, _ = net.SplitHostPort(s.Listener.Addr().String())
	return p
}

func (p *proxy) renew(t *testing.T, address string, left time.Duration) Fingerprint {
	t.Helper()
	text, err := pve.NewCertificate("pve1", address, time.Now().Add(left))
	if err != nil {
		t.Fatal(err)
	}
	cert, err := tls.X509KeyPair(text, text)
	if err != nil {
		t.Fatal(err)
	}
	p.cert.Store(&cert)
	return fingerprintOf(cert.Leaf)
}

func (p *proxy) login(t *testing.T) *Client {
	t.Helper()
	s, err := Verify(t.Context(), p.at, p.trust)
	if err != nil {
		t.Fatal(err)
	}
	c, err := s.Login(Token{"drv@pve!t1", secret})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func raw(statusLine, body string) string { return statusLine + "\r\nConnection: close\r\n\r\n" + body }

// exchange is a recorded answer of the real pveproxy.
type exchange struct {
	Status string          `json:"status_line"`
	Body   json.RawMessage `json:"body"`
}

func (e exchange) raw() string { return raw(e.Status, strings.Trim(string(e.Body), `"`)) }

// exchanges returns the recordings by their numbers.
func exchanges(t *testing.T) map[string]exchange {
	t.Helper()
	archive, err := txtar.ParseFile("../../lab/pve/testdata/api.txtar")
	if err != nil {
		t.Fatal(err)
	}

	all := map[string]exchange{}
	for _, f := range archive.Files {
		var record struct{ Response exchange }
		if err := json.Unmarshal(f.Data, &record); err != nil {
			t.Fatalf("decode %s: %v", f.Name, err)
		}
		all[f.Name[:2]] = record.Response
	}
	return all
}

func TestGetParsesRecordedResponses(t *testing.T) {
	all := exchanges(t)
	c := startProxyWith(t, func(req *http.Request) string {
		if req.Method != http.MethodGet || req.Header.Get("Authorization") != "PVEAPIToken=drv@pve!t1="+secret {
			return all["08"].raw()
		}
		return all[strings.TrimPrefix(req.URL.Path, "/api2/json/")].raw()
	}).login(t)

	kinds := map[string]error{"01": errdefs.ErrDenied, "02": errdefs.ErrDenied, "05": errdefs.ErrDenied, "08": errdefs.ErrDenied, "49": errdefs.ErrNotFound, "54": errdefs.ErrUnavailable}
	for number, e := range all {
		var want struct{ Data json.RawMessage }
		_ = json.Unmarshal(e.Body, &want) // some answers have no body
		got, err := c.Get(t.Context(), "/"+number)
		switch reason := discover.Sanitize(strings.TrimPrefix(e.Status, "HTTP/1.1 ")); {
		case reason != "200 OK":
			if err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("%s: %v, want %s", number, err, reason)
			}
		case string(want.Data) == "null": // only changes have no data
			if err == nil {
				t.Errorf("%s: no data passes as %s", number, got)
			}
		case err != nil || string(got) != string(want.Data):
			t.Errorf("Get(%s) = %s, %v, want %s", number, got, err, want.Data)
		}

		for _, kind := range []error{errdefs.ErrDenied, errdefs.ErrNotFound, errdefs.ErrUnavailable} {
			if errors.Is(err, kind) != errors.Is(kinds[number], kind) {
				t.Errorf("%s: %v, want the kind %v", number, err, kinds[number])
			}
		}
	}

	if len(all) != 59 {
		t.Errorf("exchanges = %d, want 59", len(all))
	}
}

// recordedCluster reads a cluster whose paths, by their ends, have recorded answers. An earlier pair wins.
func recordedCluster(t *testing.T, pairs ...string) *discover.Cluster {
	t.Helper()
	all := exchanges(t)
	var top []string
	for path := range strings.FieldsSeq("/ /access /sdn /storage /vms") {
		privileges := strings.TrimSuffix(strings.TrimPrefix(string(all["09"].Body), `{"data": {"/vms":`), "}}")
		top = append(top, fmt.Sprintf("%q:%s", path, privileges))
	}
	all["rights"] = exchange{"HTTP/1.1 200 OK", []byte(`{"data":{` + strings.Join(top, ",") + `}}`)}
	pairs = append(pairs, "/permissions", "rights", "/acl", "13", "/cluster/status", "10", "/resources", "11", "/status", "14", "/network", "15", "/storage", "16", "/pending", "40")
	c, err := discover.ClusterByAPI(t.Context(), startProxyWith(t, func(req *http.Request) string {
		for i := 0; i < len(pairs); i += 2 {
			if strings.HasSuffix(req.URL.Path, pairs[i]) {
				return all[pairs[i+1]].raw()
			}
		}
		return all["50"].raw()
	}).login(t))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestRecordedClusterIsRead(t *testing.T) {
	c := recordedCluster(t, "/201/pending", "49")
	if len(c.Hosts) != 3 {
		t.Fatalf("hosts = %v, want 3", len(c.Hosts))
	}
	if len(c.Skipped) > 0 {
		t.Errorf("skipped = %v, want none", c.Skipped)
	}
	if want := "pve1"; c.Local != want {
		t.Errorf("local node = %q, want %q", c.Local, want)
	}
	if diff := cmp.Diff(discover.Hidden{}, c.Hidden); diff != "" {
		t.Errorf("hidden (-want +got):\n%s", diff)
	}

	h := c.Hosts[1]
	lan := discover.Net{Bridge: "vmbr0", Subnet: netip.MustParsePrefix("10.77.0.0/24"), Gateway: netip.MustParseAddr("10.77.0.1")}
	if !reflect.DeepEqual(h.Nets(), []discover.Net{lan}) {
		t.Errorf("Nets = %+v, want only %+v", h.Nets(), lan)
	}

	guests := c.Hosts[0].Vms // 201 was destroyed meanwhile
	if len(guests) != 2 {
		t.Fatalf("VMs = %+v, want two", guests)
	}
	g := guests[0]
	next := guests[0].GetHardware()

	for field, value := range map[string]struct{ got, want any }{
		"host name":     {h.Name, "pve2"},
		"host cluster":  {h.GetPveClusterName(), "rig"},
		"host version":  {h.GetPveVersion(), "9.2.11"},
		"host CPUs":     {int(h.GetCpus()), 2},
		"host memory":   {h.GetMemoryBytes(), int64(25273536512)},
		"host NoKVM":    {h.NoKVM, true},
		"host NoQuorum": {h.NoQuorum, false},
		"host address":  {h.ClusterAddress.String(), "10.77.0.12"},
		"host storages": {len(h.Storages), 3},
		"host VMs":      {len(h.Vms), 0},
		"host bridges":  {len(h.Bridges), 2},

		"VMID":            {int(g.GetVmid()), 200},
		"VM power":        {g.GetPower(), homelabv1.Power_POWER_STOPPED},
		"VM CPUs":         {int(g.GetCpus()), 1},
		"VM pending CPUs": {int(next.GetCpus()), 2},
		"VM memory":       {g.GetMemoryBytes(), int64(128 << 20)},
		"VM storage":      {next.GetSystemDisk().GetStorage(), "tank"},
		"VM disk size":    {next.GetSystemDisk().GetSizeBytes(), int64(16 << 20)},
		"VM address":      {next.GetNics()[0].GetAddress(), "10.77.0.140/24"},
	} {
		if value.got != value.want {
			t.Errorf("%s = %v, want %v", field, value.got, value.want)
		}
	}
}

func TestOfflineNodeIsNamedAndSkipped(t *testing.T) {
	c := recordedCluster(t, "/pve2/status", "54", "/resources", "55")
	if len(c.Hosts) != 2 {
		t.Errorf("hosts = %v, want 2", len(c.Hosts))
	}
	if got, want := fmt.Sprint(c.Skipped), "[{pve2 the host is powered off or unreachable (595 No route to host)}]"; got != want {
		t.Errorf("skipped = %q, want %q", got, want)
	}

	c = recordedCluster(t, "/cluster/status", "57")
	if len(c.Hosts) != 1 || !c.Hosts[0].NoQuorum {
		t.Errorf("hosts = %+v, want one without a quorum", c.Hosts)
	}
	if got, want := fmt.Sprint(c.Skipped), "[{pve2 the host is offline} {pve3 the host is offline}]"; got != want {
		t.Errorf("skipped = %q, want %q", got, want)
	}
}

func TestCertificateIsPinnedLikeAHostKey(t *testing.T) {
	p := startProxyWith(t, func(*http.Request) string { return raw("HTTP/1.1 200 OK", `{"data":1}`) })
	first := p.trust.Fingerprint
	p.trust.Fingerprint = ""
	answering := func(yes bool) Trust {
		return Trust{PinFile: p.trust.PinFile, Confirm: func(_ context.Context, question string) (bool, error) {
			return yes && strings.Contains(question, string(first)), nil
		}}
	}
	refused := func(trust Trust, broken bool, says string) {
		t.Helper()
		_, err := Verify(t.Context(), p.at, trust)
		if err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("Verify = %v, want %q", err, says)
		}
		if errors.As(err, new(*BrokenError)) != broken {
			t.Errorf("Verify = %v, want a BrokenError: %v", err, broken)
		}
	}

	refused(p.trust, false, "--api-fingerprint "+string(first))
	refused(answering(false), false, "you did not accept")
	refused(Trust{PinFile: p.trust.PinFile, Fingerprint: formatFingerprint(make([]byte, 32))}, true, "does not match --api-fingerprint")

	if _, err := Verify(t.Context(), p.at, answering(true)); err != nil {
		t.Fatal(err)
	}
	c := p.login(t) // without a question
	refused(Trust{PinFile: p.trust.PinFile, Fingerprint: p.renew(t, "127.0.0.1", time.Hour)}, true, "was replaced")
	if _, err := c.Get(t.Context(), "/version"); err == nil {
		t.Error("a certificate that changed after the check was accepted")
	}

	refused(Trust{Fingerprint: p.renew(t, "127.0.0.1", -time.Hour)}, true, "expired on")
	refused(Trust{Fingerprint: p.renew(t, "127.0.0.1", 3*365*24*time.Hour)}, true, "is not valid before")
	refused(Trust{Fingerprint: p.renew(t, "127.0.0.2", time.Hour)}, true, "is for another name")

	if n := p.requests.Load(); n != 0 {
		t.Errorf("requests = %v, want 0", n)
	}
	pins, _ := os.ReadFile(p.trust.PinFile)
	if got, want := string(pins), fmt.Sprintf("%s %s\n", p.at, first); got != want {
		t.Errorf("pins = %v, want %v", got, want)
	}
}

func TestTokenGoesToOneServerAndIntoNoError(t *testing.T) {
	var elsewhere atomic.Int32
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { elsewhere.Add(1) }))
	t.Cleanup(other.Close)
	answers := map[string]string{
		"redirect": raw("HTTP/1.1 302 Found\r\nLocation: "+other.URL, ""),
		"echo":     raw("HTTP/1.1 500 \x1b[2J bad token "+secret, ""),
		"garbage":  secret + "\r\n\r\n",
		"endless":  raw("HTTP/1.1 200 OK", `{"data":1}`+strings.Repeat(" ", maxBody)),
		"page":     raw("HTTP/1.1 200 OK", "<html>"+secret),
	}

	c := startProxyWith(t, func(req *http.Request) string { return answers[filepath.Base(req.URL.Path)] }).login(t)
	for path := range answers {
		_, err := c.Get(t.Context(), "/"+path)
		if err == nil {
			t.Fatalf("Get(%s) succeeded, want an error", path)
		}
		for _, unwanted := range []string{secret, "\x1b"} {
			if strings.Contains(err.Error(), unwanted) {
				t.Errorf("Get(%s) = %q, want no %q in it", path, err, unwanted)
			}
		}
	}

	if n := elsewhere.Load(); n != 0 {
		t.Errorf("requests to the target of the redirect = %v, want 0", n)
	}
	if c.http.Transport.(boundedTransport).Proxy != nil {
		t.Error("the transport has a proxy, want none")
	}
}

func TestParseAddressAndToken(t *testing.T) {
	for text, want := range map[string]string{
		"https://PVE1:8006/#v1:0:18": "pve1:8006", "pve1": "pve1:8006", "https://pve.example.org": "pve.example.org:443", "[2001:db8::1]:8007": "[2001:db8::1]:8007",
		"http://pve1:8006": "", "https://a@pve!b:" + secret + "@pve1": "", "a@pve!b=" + secret: "", "https://pve1:0": "", "-oProxyCommand": "",
	} {
		switch got, err := ParseAddress(text); {
		case err == nil && got.String() != want:
			t.Errorf("ParseAddress(%q) = %v, want %q", text, got, want)
		case err != nil && want != "":
			t.Errorf("ParseAddress(%q): %v, want %q", text, err, want)
		case err != nil && strings.Contains(err.Error(), secret):
			t.Errorf("ParseAddress(%q): %v, want no secret in the error", text, err)
		}
	}

	for text, want := range map[string]string{
		"me@pve!look=" + secret + "\r\n": "me@pve!look", "PVEAPIToken=a.b@example.org@ldap!t1=" + secret: "a.b@example.org@ldap!t1",
		secret: "", "me@pve!look": "", "me@pve!look=" + secret + "\nX-More: 1": "",
	} {
		got, err := ParseToken(text)
		if fmt.Sprint(got) != want {
			t.Errorf("ParseToken(%q) = %v, %v, want %q", text, got, err, want)
		}
		if printed := fmt.Sprintf("%+v %v", got, err); strings.Contains(printed, secret) {
			t.Errorf("ParseToken(%q) prints as %q, want no secret in it", text, printed)
		}
	}
}
