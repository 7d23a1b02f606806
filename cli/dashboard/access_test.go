package dashboard

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/homeiac/homelab/test/expect"
)

func TestRefusalHidesThePagesUntilACallSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &accessGuard{refusal: errors.New("the controller refuses the certificate")}
		result := errors.New("connection refused")
		cached := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("cached page")) })
		pages := g.protect(cached, func(context.Context) { g.record(result) })
		get := func() string {
			w := httptest.NewRecorder()
			pages.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
			return w.Body.String()
		}

		expect.Contains(t, get(), "Your access has ended")
		result = nil
		expect.Equal(t, "page", get(), "cached page")
	})
}
