package image_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/lab/wan"
	"github.com/homeiac/homelab/test/expect"
)

func TestChannelVersionComesFromRedirect(t *testing.T) {
	mux := http.NewServeMux()
	for from, to := range map[string]string{
		"/stable": "/tag/v1.35.2+k3s1", "/latest": "/moved", "/moved": "/tag/v1.36.0%2Bk3s1", "/v1.34": "/sign-in",
	} {
		mux.Handle(from, http.RedirectHandler(to, http.StatusFound))
	}
	mux.HandleFunc("/sign-in", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("/tag/", func(http.ResponseWriter, *http.Request) { t.Error("the release's page was read") })
	server := wan.Start(mux)
	defer server.Close()

	s, _, _ := newTestStore(t, nil)
	for channel, want := range map[k3s.Channel]string{"stable": "v1.35.2+k3s1", "latest": "v1.36.0+k3s1", "v1.99": ""} {
		got, err := s.ResolveChannel(t.Context(), server.URL, channel)
		expect.NoError(t, "ResolveChannel", err)
		expect.Equal(t, "version of "+string(channel), got, want)
	}

	if _, err := s.ResolveChannel(t.Context(), server.URL, "v1.34"); err == nil || !strings.Contains(err.Error(), "instead of a release") {
		t.Errorf("ResolveChannel of a web page = %v, want an error that it names no release", err)
	}
}
