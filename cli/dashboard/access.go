package dashboard

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/web"
)

// accessCheckTimeout is how long a page waits to learn whether the user's certificate is still accepted. A controller that hangs
// must not keep the page from saying so.
const accessCheckTimeout = 500 * time.Millisecond

// accessGuard hides all pages while the controller refuses the user's certificate, because they would show what was cached before.
type accessGuard struct {
	mu       sync.Mutex
	refusal  error // nil while the user has access
	requests map[*http.Request]context.CancelFunc
}

// record takes the result of a call. A refusal ends the streams of all open pages, and lasts until a call succeeds.
func (g *accessGuard) record(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case err == nil:
		g.refusal = nil
	case rpc.IsCertificateRefused(err):
		g.refusal = err
		for _, cancel := range g.requests {
			cancel()
		}
	}
}

// protect returns a handler that serves pages to a user who has access. check makes a call whose result reaches record.
func (g *accessGuard) protect(pages http.Handler, check func(context.Context)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isStream := strings.HasPrefix(r.URL.Path, "/live/"); !isStream { // a stream polls the controller anyway
			checking, done := context.WithTimeout(r.Context(), accessCheckTimeout)
			go func() {
				defer done()
				check(r.Context())
			}()
			<-checking.Done()
		}

		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		if refusal := g.admit(r, cancel); refusal != nil {
			text := "Your certificate was revoked, or is no longer valid.\n\n" + refusal.Error()
			web.LoginPage{Title: web.AccessEnded, Text: text}.Handler(http.StatusForbidden).ServeHTTP(w, r)
			return
		}
		defer g.forget(r)
		pages.ServeHTTP(w, r.WithContext(ctx))
	})
}

// admit registers a request, or returns why the user has no access.
func (g *accessGuard) admit(r *http.Request, cancel context.CancelFunc) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.refusal != nil {
		return g.refusal
	}
	if g.requests == nil {
		g.requests = map[*http.Request]context.CancelFunc{}
	}
	g.requests[r] = cancel
	return nil
}

func (g *accessGuard) forget(r *http.Request) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.requests, r)
}
