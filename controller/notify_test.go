package controller

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/test/expect"
)

// webhook receives notifications.
type webhook struct {
	url string

	mu       sync.Mutex
	messages []string
}

func newWebhook(t *testing.T) *webhook {
	w := new(webhook)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.messages = append(w.messages, string(text))
	}))
	t.Cleanup(server.Close)
	w.url = server.URL + "/" + secretMarker
	return w
}

func (w *webhook) received() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Join(w.messages, "\n")
}

func TestNotifyURLsAreForAdminsAndStaySecret(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	f := newFleet(t, "pve1")
	f.notifyURLs = []string{"pigeon://" + secretMarker}
	c := f.startController()
	c.apply(ctx, fleettest.Spec(1), "", true).mustBeComplete(t)
	hook := newWebhook(t)

	_, err := c.viewer.AddNotifyUrl(ctx, &controllerv1.AddNotifyUrlRequest{Url: hook.url})
	expect.ErrorOf(t, "a viewer's AddNotifyUrl", err, errdefs.ErrDenied)
	expect.Equal(t, "messages", hook.received(), "")
	id := must(c.client.AddNotifyUrl(ctx, &controllerv1.AddNotifyUrlRequest{Url: hook.url})).GetUrl().GetId()

	_, err = c.viewer.ListNotifyUrls(ctx, &controllerv1.ListNotifyUrlsRequest{})
	expect.ErrorOf(t, "a viewer's ListNotifyUrls", err, errdefs.ErrDenied)
	_, err = c.viewer.RemoveNotifyUrl(ctx, &controllerv1.RemoveNotifyUrlRequest{Id: id})
	expect.ErrorOf(t, "a viewer's RemoveNotifyUrl", err, errdefs.ErrDenied)
	_, err = c.client.RemoveNotifyUrl(ctx, &controllerv1.RemoveNotifyUrlRequest{Id: hook.url})
	expect.ErrorOf(t, "RemoveNotifyUrl with the URL", err, errdefs.ErrNotFound)

	list := must(c.client.ListNotifyUrls(ctx, &controllerv1.ListNotifyUrlsRequest{})).String()
	audit := must(c.client.ListAudit(ctx, &controllerv1.ListAuditRequest{})).String()
	expect.Contains(t, list, id)
	expect.Contains(t, audit, id)
	expect.Absent(t, fmt.Sprint(list, audit, c.answersTo(t, c.viewer)), secretMarker)

	problems := problem.Of(must(c.viewer.Status(ctx, &controllerv1.StatusRequest{})), c.Now())
	if !slices.ContainsFunc(problems, func(p problem.Problem) bool { return p.Kind == problem.NotifyURLInvalid }) {
		t.Errorf("problems = %v, want %s", problems, problem.NotifyURLInvalid)
	}
}

func TestHealNotifiesOfItsRepairUnlessPaused(t *testing.T) {
	t.Parallel()
	hook := newWebhook(t)
	f := newFleet(t, hostNames(3)...)
	f.notifyURLs = []string{hook.url}
	f.tune = func(c *Controller) {
		c.watcher.ObserveEvery = 20 * time.Millisecond
		c.engine.Timing.HealRetry = 20 * time.Millisecond
	}
	c := f.startController()
	c.apply(t.Context(), specWithAutoHeal(), "", true).mustBeComplete(t)
	awaitText := func(text string) {
		waitUntil(t, text, func() bool { return strings.Contains(hook.received(), text) })
	}

	c.pauseNow(t, "not now")
	f.stopSecondServer()
	awaitText("k3s-2 is stopped")
	expect.Absent(t, hook.received(), "repairing")

	c.resumeNow(t, "")
	awaitText("homelab is repairing it.")
	waitUntil(t, "the end of the problem", func() bool {
		return !must(c.Store.Notices.Change(t.Context(), func(*store.Notices) {})).Open["guest k3s-2"].Resolved.IsZero()
	})
	f.clock.advance(time.Minute)
	awaitText("It has a new system disk; the old one was")
}

func TestPauseDuringACheckAnnouncesNoRepair(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()
	c.apply(t.Context(), specWithAutoHeal(), "", true).mustBeComplete(t)

	f.stopSecondServer()
	sp := must(c.LastSpec(t.Context()))
	state := must(c.ReadState(t.Context(), sp, rpc.ProbeGuests))
	expect.DeepEqual(t, "the guests to heal", c.reconciler.GuestsToHeal(t.Context(), sp, state), []string{"k3s-2"})

	c.pauseNow(t, "not now")
	expect.None(t, "the guests to heal in a pause", c.reconciler.GuestsToHeal(t.Context(), sp, state))
}
