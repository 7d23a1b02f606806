package web

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/homeiac/homelab/internal/sys/sleep"
)

const (
	// pushInterval is the shortest time between two updates of an open page.
	pushInterval = 150 * time.Millisecond
	// agesInterval is how often ages and clocks on a page are updated.
	agesInterval = time.Second
	// maxStreams is how many pages keep their stream open. Over HTTP/1, a browser has only six connections to a server, for all
	// its tabs. The stream of any further page ends after one update, and the browser asks again after reconnectDelay.
	maxStreams     = 3
	reconnectDelay = 500 * time.Millisecond
)

// event is one server-sent event.
type event struct {
	name string
	html []byte // nil if nothing has changed
	// id is the version of a page's content. The browser sends it back when it reconnects.
	id string
}

// eventSource returns the event for a state of the fleet.
type eventSource func(now snapshot, at time.Time) (event, error)

// streamUpdates keeps an open page up to date, with server-sent events. Its path is /live followed by the page's path, or
// /live/summary for a page with static content. The summary is sent each second, however long the content takes,
// because the browser treats a gap in the stream as a lost server.
func (s *site) streamUpdates(w http.ResponseWriter, r *http.Request, p page) {
	streams, leave := s.watch.registerPage()
	defer leave()
	ctx, end := context.WithCancel(r.Context())
	defer context.AfterFunc(s.life, end)()
	var senders sync.WaitGroup
	defer senders.Wait()
	defer end()

	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // a reverse proxy must not hold it back
	fmt.Fprintf(w, "retry: %d\n\n", reconnectDelay.Milliseconds())
	s.watch.recentReport(ctx)

	sources := []eventSource{s.renderSummaryEvent}
	if p.depends != nil {
		sources = append(sources, s.contentRenderer(r.WithContext(ctx), p))
	}
	events := make(chan event)
	for _, source := range sources {
		senders.Go(func() {
			defer end()
			if err := s.renderChanges(ctx, source, events); err != nil {
				s.Log.Error("page not rendered", "page", p.name, "error", err)
			}
		})
	}

	updated := map[string]bool{}
	for streams <= maxStreams || len(updated) < len(sources) {
		select {
		case e := <-events:
			updated[e.name] = true
			if e.html != nil && !sendEvent(w, e) {
				return
			}
		case <-ctx.Done():
			return
		}
	}
	sendEvent(w, event{name: "pause", html: []byte("the connection is needed for other tabs")})
}

func (s *site) renderSummaryEvent(now snapshot, at time.Time) (event, error) {
	html, err := s.pages.renderSummary(s.newPageSummary(now.report(at), at))
	return event{name: "summary", html: html}, err
}

// renderChanges calls render after each change and each second, and passes on what it returns.
func (s *site) renderChanges(ctx context.Context, render eventSource, to chan<- event) error {
	for {
		now, changed := s.watch.current()
		e, err := render(now, s.watch.clock())
		if err != nil {
			return err
		}
		if ctx.Err() == nil {
			select {
			case to <- e:
			case <-ctx.Done():
			}
		}

		if !sleep.For(ctx, pushInterval) {
			return nil
		}
		select {
		case <-changed:
		case <-time.After(agesInterval - pushInterval):
		case <-ctx.Done():
		}
	}
}

// contentRenderer returns the source of a page's content.
func (s *site) contentRenderer(r *http.Request, p page) eventSource {
	var shown []byte
	known := r.Header.Get("Last-Event-ID")
	failed := false
	unchanged := event{name: "page"}
	return func(now snapshot, at time.Time) (event, error) {
		fleet := now.report(at)
		state := "old"
		if !fleet.stale {
			state = "current " + p.depends(r, now, at.Truncate(agesInterval))
		}
		if failed {
			state += now.answered.String() // try again after each status
		}
		version := fmt.Sprintf("%x", sha256.Sum256([]byte(state)))
		if version == known {
			return unchanged, nil
		}

		f, _ := s.buildFrame(r, p, fleet)
		hasContent := known != ""
		known = version
		failed = f.Error != ""
		if failed && fleet.stale && hasContent {
			return unchanged, nil // the banner says why, and the last content is worth more than the error
		}

		content, err := s.pages.renderMain(f)
		if bytes.Equal(content, shown) {
			return unchanged, err
		}
		shown = content
		if failed {
			version = "failed" // the next stream tries again
		}
		return event{name: "page", html: content, id: version}, err
	}
}

// sendEvent writes one server-sent event.
func sendEvent(w http.ResponseWriter, e event) bool {
	var out bytes.Buffer
	fmt.Fprintf(&out, "event: %s\n", e.name)
	if e.id != "" {
		fmt.Fprintf(&out, "id: %s\n", e.id)
	}
	for line := range bytes.Lines(e.html) {
		out.WriteString("data: ")
		out.Write(bytes.TrimRight(line, "\n"))
		out.WriteByte('\n')
	}
	out.WriteByte('\n')
	_, err := w.Write(out.Bytes())
	return err == nil && http.NewResponseController(w).Flush() == nil
}
