package web

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/homeiac/homelab/internal/sleep"
)

const (
	// pushEvery is the shortest time between two updates of an open page.
	pushEvery = 150 * time.Millisecond
	// agesEvery is how often ages and clocks on a page are updated.
	agesEvery = time.Second
)

// stream sends the content of an open page after each change, as server-sent events. Its path is /live followed by
// the page's path.
func (s *site) stream(w http.ResponseWriter, r *http.Request, p page) {
	leave := s.watch.join()
	defer leave()
	ctx, end := context.WithCancel(r.Context())
	defer end()
	defer context.AfterFunc(s.life, end)()
	r = r.WithContext(ctx)
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // a reverse proxy must not hold it back
	flush := http.NewResponseController(w)
	var shown []byte
	var known string
	var f frame
	for first := true; ctx.Err() == nil; first = false {
		now, changed := s.watch.current()
		if state := p.depends(r, now, s.Now().Truncate(agesEvery)); state != known || first {
			known = state
			f, _ = s.frameOf(r, p)
		}
		content, err := s.pages.main(f)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			s.Log.Error("page not rendered", "page", p.name, "error", err)
			return
		}
		if !bytes.Equal(content, shown) {
			shown = content
			if !send(w, "page", content) {
				return
			}
		} else if _, err := fmt.Fprint(w, ":\n\n"); err != nil { // a comment line detects a closed connection
			return
		}
		if flush.Flush() != nil || !sleep.For(ctx, pushEvery) {
			return
		}
		select {
		case <-changed:
		case <-time.After(agesEvery):
		case <-ctx.Done():
		}
	}
}

// send writes one server-sent event.
func send(w http.ResponseWriter, name string, data []byte) bool {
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
