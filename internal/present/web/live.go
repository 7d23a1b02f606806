package web

import (
	"bytes"
	"context"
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
)

// event is one server-sent event.
type event struct {
	name string
	html []byte
}

// streamUpdates keeps an open page up to date, with server-sent events. Its path is /live followed by the page's path, or
// /live/summary for a page with static content. The summary is sent each second, however long the content takes,
// because the browser treats a gap in the stream as a lost server.
func (s *site) streamUpdates(w http.ResponseWriter, r *http.Request, p page) {
	leave := s.watch.registerPage()
	defer leave()
	ctx, end := context.WithCancel(r.Context())
	defer context.AfterFunc(s.life, end)()
	var senders sync.WaitGroup
	defer senders.Wait()
	defer end()

	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // a reverse proxy must not hold it back
	s.watch.recentReport(ctx)

	events := make(chan event)
	follow := func(name string, render func(now snapshot, at time.Time) ([]byte, error)) {
		defer end()
		if err := s.renderChanges(ctx, name, render, events); err != nil {
			s.Log.Error("page not rendered", "page", p.name, "error", err)
		}
	}
	senders.Go(func() {
		follow("summary", func(now snapshot, at time.Time) ([]byte, error) {
			return s.pages.renderSummary(s.newPageSummary(now.report(at), at))
		})
	})
	if p.depends != nil {
		senders.Go(func() { follow("page", s.contentRenderer(r.WithContext(ctx), p)) })
	}

	for flush := http.NewResponseController(w); ; {
		select {
		case e := <-events:
			if !sendEvent(w, e.name, e.html) || flush.Flush() != nil {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// renderChanges calls render after each change and each second, and passes on what it returns, unless that is nil.
func (s *site) renderChanges(ctx context.Context, name string, render func(now snapshot, at time.Time) ([]byte, error), to chan<- event) error {
	for {
		now, changed := s.watch.current()
		html, err := render(now, s.watch.clock())
		if err != nil {
			return err
		}
		if html != nil && ctx.Err() == nil {
			select {
			case to <- event{name, html}:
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

// contentRenderer returns a function that renders the content of a page, or returns nil if that has not changed.
func (s *site) contentRenderer(r *http.Request, p page) func(now snapshot, at time.Time) ([]byte, error) {
	var shown []byte
	var known string
	failed := false
	return func(now snapshot, at time.Time) ([]byte, error) {
		fleet := now.report(at)
		state := "old"
		if !fleet.stale {
			state = "current " + p.depends(r, now, at.Truncate(agesInterval))
		}
		if failed {
			state += now.answered.String() // try again after each status
		}
		if state == known {
			return nil, nil
		}

		f, _ := s.buildFrame(r, p, fleet)
		known = state
		failed = f.Error != ""
		if failed && fleet.stale && shown != nil {
			return nil, nil // the banner says why, and the last content is worth more than the error
		}

		content, err := s.pages.renderMain(f)
		if bytes.Equal(content, shown) {
			return nil, err
		}
		shown = content
		return content, err
	}
}

// sendEvent writes one server-sent event.
func sendEvent(w http.ResponseWriter, name string, data []byte) bool {
	var out bytes.Buffer
	fmt.Fprintf(&out, "event: %s\n", name)
	for line := range bytes.Lines(data) {
		out.WriteString("data: ")
		out.Write(bytes.TrimRight(line, "\n"))
		out.WriteByte('\n')
	}
	out.WriteByte('\n')
	_, err := w.Write(out.Bytes())
	return err == nil
}
