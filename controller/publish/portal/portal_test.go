package portal

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// fakeService records who has called Pause.
type fakeService struct {
	controllerv1.UnimplementedControllerServiceServer
	mu sync.Mutex
	by []string
}

func (*fakeService) Status(context.Context, *controllerv1.StatusRequest) (*controllerv1.StatusResponse, error) {
	return &controllerv1.StatusResponse{Fleet: "home"}, nil
}

func (*fakeService) ListRuns(context.Context, *controllerv1.ListRunsRequest) (*controllerv1.ListRunsResponse, error) {
	return new(controllerv1.ListRunsResponse), nil
}

func (s *fakeService) Pause(ctx context.Context, _ *controllerv1.PauseRequest) (*controllerv1.PauseResponse, error) {
	id, err := rpc.PeerIdentity(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.by = append(s.by, id.String())
	return new(controllerv1.PauseResponse), err
}

// browser is an HTTP client with its own cookies.
type browser struct {
	t *testing.T
	http.Client
	base string
}

func (b *browser) request(method, address string, form url.Values) (code int, text string) {
	b.t.Helper()
	if strings.HasPrefix(address, "/") {
		address = b.base + address
	}
	req, err := http.NewRequestWithContext(b.t.Context(), method, address, strings.NewReader(form.Encode()))
	if err != nil {
		b.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	resp, err := b.Do(req)
	if err != nil {
		b.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

func TestBrowserWithALinkHasAccessUntilItIsRevoked(t *testing.T) {
	f := fleettest.New(t)
	creds := f.Creds("controller-1")
	log := slog.New(slog.DiscardHandler)
	st, err := store.Open(t.Context(), store.Config{Dir: t.TempDir(), Fleet: fleettest.Name, Controller: "controller-1", Log: log, NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(st.Close)

	service := new(fakeService)
	p := New(Config{Address: "127.0.0.1:0"}, creds, time.Now, log)
	p.SetSessionTable(st.Sessions)
	p.calls = rpc.NewInProcessServer(rpc.ServerConfig{Credentials: creds, Log: log, Allow: rpc.AllowOf(controllerv1.ControllerService_ServiceDesc.ServiceName)},
		func(r grpc.ServiceRegistrar) { controllerv1.RegisterControllerServiceServer(r, service) })
	t.Cleanup(p.calls.Close)
	server := httptest.NewTLSServer(p)
	t.Cleanup(server.Close)
	p.cfg.URL = server.URL

	open := func() *browser {
		jar, _ := cookiejar.New(nil)
		return &browser{t, http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}, server.URL}
	}
	admin := rpc.WithIdentity(t.Context(), pki.Identity{Fleet: fleettest.Name, Role: pki.RoleAdmin, Name: "laptop"})
	invite := func(role string) *controllerv1.CreateSessionResponse {
		resp, err := p.CreateSession(admin, &controllerv1.CreateSessionRequest{Role: role, Name: "phone"})
		if err != nil {
			t.Fatal(err)
		}
		return resp
	}
	expect := func(what string, code, want int, text, says string) {
		t.Helper()
		if code != want {
			t.Errorf("%s: status = %v, want %v", what, code, want)
		}
		if !strings.Contains(text, says) {
			t.Errorf("%s: page = %q, want it to contain %q", what, text, says)
		}
	}

	link := invite(pki.RoleAdmin)
	phone := open()
	code, text := phone.request(http.MethodGet, "/", nil)
	expect("without a session", code, http.StatusForbidden, text, "ask an admin for a link")
	for range 2 {
		code, text = phone.request(http.MethodGet, link.GetUrl(), nil)
		expect("a look at the link", code, http.StatusOK, text, "Open the dashboard")
	}

	code, text = phone.request(http.MethodPost, link.GetUrl(), nil)
	expect("the link", code, http.StatusOK, text, "admin@web-phone")
	code, text = open().request(http.MethodPost, link.GetUrl(), nil)
	expect("the link again", code, http.StatusForbidden, text, "works once")

	code, text = phone.request(http.MethodPost, "/pause", nil)
	expect("an admin's change", code, http.StatusOK, text, "")
	if got := fmt.Sprint(service.by); got != "[admin@web-phone]" {
		t.Errorf("paused by %s", got)
	}

	tablet := open()
	code, text = tablet.request(http.MethodPost, invite(pki.RoleViewer).GetUrl(), nil)
	expect("a viewer's link", code, http.StatusOK, text, "viewer@web-phone")
	code, text = tablet.request(http.MethodPost, "/pause", nil)
	expect("a viewer's change", code, http.StatusForbidden, text, "only admins")
	code, text = tablet.request(http.MethodGet, "/audit", nil)
	expect("what viewers may not see", code, http.StatusForbidden, text, "hlctl dashboard --invite admin")

	if _, err := p.RevokeSession(admin, &controllerv1.RevokeSessionRequest{Id: link.GetStatus().GetId()}); err != nil {
		t.Fatal(err)
	}
	code, text = phone.request(http.MethodGet, "/", nil)
	expect("after it was revoked", code, http.StatusForbidden, text, "Your access has ended")
	code, _ = tablet.request(http.MethodGet, "/", nil)
	expect("the other one", code, http.StatusOK, "", "")

	origin, _ := url.Parse(server.URL)
	copied := open()
	copied.Jar.SetCookies(origin, tablet.Jar.Cookies(origin))
	code, text = tablet.request(http.MethodPost, "/sign-out", nil)
	expect("signing out", code, http.StatusOK, text, "You are signed out")
	code, text = copied.request(http.MethodGet, "/", nil)
	expect("a copy of the cookie", code, http.StatusForbidden, text, "Your access has ended")
}

func TestLinksNeedTheConfigSection(t *testing.T) {
	f := fleettest.New(t)
	p := New(Config{}, f.Creds("controller-1"), time.Now, slog.New(slog.DiscardHandler))
	admin := rpc.WithIdentity(t.Context(), pki.Identity{Fleet: fleettest.Name, Role: pki.RoleAdmin, Name: "laptop"})
	if _, err := p.CreateSession(admin, &controllerv1.CreateSessionRequest{Role: pki.RoleViewer, Name: "phone"}); err == nil || !strings.Contains(err.Error(), "web: {address") {
		t.Errorf("CreateSession = %v, want the advice to configure web.address", err)
	}
	if err := p.Serve(t.Context(), rpc.ServerConfig{}, nil); err != nil {
		t.Error(err)
	}
}
