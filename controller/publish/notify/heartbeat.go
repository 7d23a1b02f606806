package notify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"sync"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

const (
	// minBeatInterval is the least time between two requests. With a check every 30 seconds, that is one a minute.
	minBeatInterval = 50 * time.Second
	beatTimeout     = 10 * time.Second
	// missedBeats is how many requests in a row must fail before that is a problem.
	missedBeats = 3
	// unknownCheck is the answer of healthchecks.io, with status 200, to the URL of a check that does not exist.
	unknownCheck = "OK (not found)"
)

// beatClient follows no redirect: the login page of a proxy would count as success, and get the URL as its referrer.
var beatClient = &http.Client{
	Timeout:       beatTimeout,
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// Heartbeat requests a URL while the controller works, so that an outside service can report when the requests stop. It has no
// timer, which would go on beating in a controller that hangs. A nil Heartbeat requests nothing.
type Heartbeat struct {
	to         service
	log        *slog.Logger
	background func(func(context.Context))

	mu      sync.Mutex
	last    time.Time
	missed  int
	failure error
}

// NewHeartbeat returns a heartbeat, or nil if there is no valid URL; Notifier.Faults reports an invalid one. background runs the
// requests.
func NewHeartbeat(cfg Config, log *slog.Logger, background func(func(context.Context))) *Heartbeat {
	address, err := cfg.heartbeatURL()
	if err != nil || address == "" {
		return nil
	}
	return &Heartbeat{to: service{kind: "heartbeat", url: address}, log: log, background: background}
}

// Beat starts a request if one is due. Call it after each successful observation.
func (h *Heartbeat) Beat(now time.Time) {
	if h != nil && h.claimIfDue(now) {
		h.background(func(ctx context.Context) { h.recordResult(h.requestURL(ctx)) })
	}
}

// claimIfDue reports whether a request is due, and notes its time. A clock that was set back delays none.
func (h *Heartbeat) claimIfDue(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Sub(h.last).Abs() < minBeatInterval {
		return false
	}
	h.last = now
	return true
}

// WhyFailing says why the last missedBeats requests have failed, or returns "".
func (h *Heartbeat) WhyFailing() string {
	if h == nil {
		return ""
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.missed < missedBeats {
		return ""
	}
	return h.failure.Error()
}

// Test requests the URL now.
func (h *Heartbeat) Test(ctx context.Context) *controllerv1.NotificationResult {
	result := &controllerv1.NotificationResult{Service: h.to.kind}
	err := h.requestURL(ctx)
	h.recordResult(err)
	if err != nil {
		result.Error = h.to.kind + ": " + err.Error()
	}
	return result
}

func (h *Heartbeat) recordResult(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.failure = err
	if err == nil {
		h.missed = 0
		return
	}
	h.missed++
	if h.missed == 1 {
		h.log.Warn("heartbeat not sent", "error", err)
	}
}

// requestURL requests the URL. Its error has no part of the URL, and nothing of the answer's text, which may repeat the URL.
func (h *Heartbeat) requestURL(ctx context.Context) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, h.to.url, nil)
	if err != nil {
		return errHeartbeatURL
	}
	req.Close = true

	resp, err := beatClient.Do(req)
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		err = withURL.Err
	}
	if err != nil {
		return errors.New(h.to.withoutURL(err))
	}
	defer resp.Body.Close()

	if resp.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("the service returned %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	body, _ := io.ReadAll(io.LimitReader(resp.Body, int64(len(unknownCheck)))) // the request has arrived in any case
	if string(body) == unknownCheck {
		return errors.New("the service does not know this URL")
	}
	return nil
}
