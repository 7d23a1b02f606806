package controller

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/homeiac/homelab/controller/fleettest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

func (a *fakeAgent) ResolveChannel(_ context.Context, req *agentv1.ResolveChannelRequest) (*agentv1.ResolveChannelResponse, error) {
	if a.f.channels == nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "no route to the channel server")
	}
	version, err := a.f.channels(a.Name, req.GetChannel())
	return &agentv1.ResolveChannelResponse{Version: version}, err
}

func TestOneHostWithInternetResolvesAChannelOnce(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	var asked atomic.Int32
	f.channels = func(host, channel string) (string, error) {
		if host != "pve2" && channel == "stable" || channel == "v1.31" {
			return "", errdefs.Errorf(errdefs.ErrUnavailable, "no route")
		}
		asked.Add(1)
		return map[string]string{"stable": "v1.35.2+k3s1", "latest": "v1.36.0-rc1+k3s1", "v1.34": "v1.24.17+k3s1"}[channel], nil
	}
	c := f.startController()
	sp := fleettest.Parse(t, fleettest.Spec(3))

	for range 2 {
		got, err := c.api.Chooser.ChannelVersion(t.Context(), sp, k3s.Stable)
		if got != "v1.35.2+k3s1" {
			t.Errorf("stable = %q, want v1.35.2+k3s1\n%v", got, err)
		}
		if got := asked.Load(); got != 1 {
			t.Errorf("requests to the channel server = %v, want 1\n%v", got, err)
		}
	}

	for channel, want := range map[k3s.Channel]string{
		"latest": "v1.36.0-rc1+k3s1, which is not a release of latest", "v1.34": "not a release of v1.34", "v1.99": "has no channel v1.99", "v1.31": "no route",
	} {
		_, err := c.api.Chooser.ChannelVersion(t.Context(), sp, channel)
		if err == nil {
			t.Fatal("got no error, want one")
		}
		expect.Contains(t, err.Error(), want)
		if got, want := err.Error(), "k3s: {version: "+channel.Example()+"}"; !strings.HasSuffix(got, want) {
			t.Errorf("error = %q, want it to end with %q", got, want)
		}
	}
}

func TestChannelServerWithoutStableHasAnOutage(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	f.channels = func(string, string) (string, error) { return "", nil }
	c := f.startController()

	for _, channel := range []k3s.Channel{k3s.Stable, "latest", "v1.37"} {
		_, err := c.api.Chooser.ChannelVersion(t.Context(), fleettest.Parse(t, fleettest.Spec(1)), channel)
		if err == nil || !strings.Contains(err.Error(), "has an outage") {
			t.Errorf("%s: got %v, want an outage", channel, err)
		}
	}
}

func TestStatusNamesANewerPatchAndNeverWaitsForIt(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	asked := make(chan string, 10)
	answer := make(chan string)
	f.channels = func(_, channel string) (string, error) {
		if channel == "stable" {
			return "v1.35.1+k3s1", nil
		}
		asked <- channel
		return <-answer, nil
	}
	var checks atomic.Int32
	f.tune = func(c *Controller) {
		c.api.Chooser.Go = func(check func(context.Context)) {
			checks.Add(1)
			c.runInBackground(check)
		}
	}
	c := f.startController()

	patchWith := func(cluster string) string {
		t.Helper()
		text := strings.Replace(string(fleettest.Spec(1)), "v1.35.0+k3s1", cluster, 1)
		if o := c.apply(t.Context(), []byte(text), "", true); o.err != nil {
			t.Fatal(o.err)
		}
		return must(c.watcher.Status(t.Context(), rpc.ProbeGuests)).GetCluster().GetNewerPatch()
	}

	patchWith("v1.35.0+k3s1, checkUpdates: false")
	if checks.Load() > 0 {
		t.Fatal("a check began although it is switched off")
	}
	got := patchWith("v1.35.0+k3s1")
	if got != "" {
		t.Fatalf("before the answer: newer patch = %q, want none", got)
	}
	if got := <-asked; got != "v1.35" {
		t.Fatalf("before the answer: requested channel = %q, want v1.35", got)
	}

	answer <- "v1.35.2+k3s1"
	for patchWith("v1.35.0+k3s1") != "v1.35.2+k3s1" { // until the answer has arrived
	}
	if got := patchWith("v1.35.0+k3s1, checkUpdates: false"); got != "" {
		t.Errorf("switched off: newer patch = %q, want none", got)
	}
	if len(asked) > 0 {
		t.Errorf("switched off: %d more requests, want none", len(asked))
	}
}

func TestStatusNamesOnlyTheNextMinorVersionThatIsStable(t *testing.T) {
	t.Parallel()
	for stable, want := range map[string]string{"v1.34.9+k3s1": "", "v1.35.0+k3s1": "", "v1.36.1+k3s1": "v1.36.1+k3s1", "v1.39.2+k3s1": "v1.36.8+k3s1"} {
		f := newFleet(t, "pve1")
		f.channels = func(_, channel string) (string, error) {
			return map[string]string{"stable": stable, "v1.35": "v1.35.0+k3s1", "v1.36": "v1.36.8+k3s1"}[channel], nil
		}
		var checks sync.WaitGroup
		f.tune = func(c *Controller) {
			c.api.Chooser.Go = func(check func(context.Context)) { checks.Go(func() { check(t.Context()) }) }
		}
		c := f.startController()
		c.apply(t.Context(), fleettest.Spec(1), "", true).mustBeComplete(t)

		must(c.watcher.Status(t.Context(), rpc.ProbeGuests))
		checks.Wait()
		cluster := must(c.watcher.Status(t.Context(), rpc.ProbeGuests)).GetCluster()
		expect.Equal(t, "next minor version with stable at "+stable, cluster.GetNextMinor(), want)
		expect.Equal(t, "obstacle", cluster.GetNextMinorObstacle(), "")
	}
}
