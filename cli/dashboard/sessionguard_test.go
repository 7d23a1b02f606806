package dashboard

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestDashboardAdmitsOnlyItsOwnSession(t *testing.T) {
	const host = "127.0.0.1:8480"
	d := newSessionGuard(host, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("pages")) }))
	ask := func(url string, headers ...string) *httptest.ResponseRecorder {
		r := httptest.NewRequest(http.MethodGet, url, nil)
		for i := 0; i < len(headers); i += 2 {
			r.Header.Set(headers[i], headers[i+1])
		}
		w := httptest.NewRecorder()
		d.ServeHTTP(w, r)
		return w
	}

	first := ask(d.url(d.once))
	cookie, _, _ := strings.Cut(first.Header().Get("Set-Cookie"), ";")
	if first.Code != http.StatusSeeOther {
		t.Fatalf("status = %v, want %v", first.Code, http.StatusSeeOther)
	}
	if got, want := first.Header().Get("Location"), "/"; got != want {
		t.Errorf("Location = %q, want %q", got, want)
	}
	if got, want := first.Header().Get("Set-Cookie"), "HttpOnly; SameSite=Strict"; !strings.Contains(got, want) {
		t.Errorf("Set-Cookie = %q, want %q in it", got, want)
	}

	for _, c := range []struct {
		name    string
		url     string
		headers []string
		code    int
	}{
		{name: "with the cookie", url: "http://" + host + "/runs", headers: []string{"Cookie", cookie}, code: http.StatusOK},
		{
			name: "from its own pages", url: "http://" + host + "/runs",
			headers: []string{"Cookie", cookie, "Origin", "http://" + host}, code: http.StatusOK,
		},
		{name: "the printed address again", url: d.url(d.token), headers: nil, code: http.StatusSeeOther},
		{name: "the browser's address again", url: d.url(d.once), headers: nil, code: http.StatusForbidden},
		{name: "a guessed address", url: d.url("ABC"), headers: nil, code: http.StatusForbidden},
		{name: "without a cookie", url: "http://" + host + "/runs", headers: nil, code: http.StatusForbidden},
		{
			name: "another cookie", url: "http://" + host + "/runs",
			headers: []string{"Cookie", d.cookieName() + "=x"}, code: http.StatusForbidden,
		},
		{
			name: "another name for this address", url: "http://example.org:8480/runs",
			headers: []string{"Cookie", cookie}, code: http.StatusForbidden,
		},
		{
			name: "another web site", url: "http://" + host + "/runs",
			headers: []string{"Cookie", cookie, "Origin", "http://example.org"}, code: http.StatusForbidden,
		},
	} {
		if w := ask(c.url, c.headers...); w.Code != c.code {
			t.Errorf("%s: %d %s, want %d", c.name, w.Code, w.Body, c.code)
		}
	}

	signOut := httptest.NewRequest(http.MethodPost, "http://"+host+"/sign-out", nil)
	signOut.Header.Set("Cookie", cookie)
	d.ServeHTTP(httptest.NewRecorder(), signOut)
	if w := ask("http://"+host+"/runs", "Cookie", cookie); w.Code != http.StatusForbidden {
		t.Errorf("after signing out: %d %s, want %d", w.Code, w.Body, http.StatusForbidden)
	}
}
