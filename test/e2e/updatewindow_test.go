//go:build e2e

package e2e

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
)

// Each Spec here has a window that is open now, and that closes later than the one before. So each is a new window.
func TestUpdateWindowUpdatesGuestsAndNotifiesOnce(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{hosts: 2})
	results := l.receiveNotifications("Updates of homelab")
	spec := l.withShortTimeouts(l.spec, oneServer, func(d doc) { at(d, "defaults", "timeouts")["drain"] = "1s" })
	l.mustApply(spec, 0)

	opened := time.Now().UTC().Add(-time.Hour)
	closes := time.Now().UTC().Add(time.Hour)
	nextWindow := func() {
		t.Helper()
		closes = closes.Add(time.Minute)
		spec = l.writeEditedSpec(spec, func(d doc) {
			d["updates"] = doc{"window": "daily " + opened.Format("15:04") + "-" + closes.Format("15:04") + " UTC"}
		})
		l.mustApply(spec, 0)
	}
	awaitResult := func(n int, words string) {
		t.Helper()
		l.eventually(words, func() (bool, string) {
			got := results()
			return len(got) == n && strings.Contains(got[n-1], words), strings.Join(got, "\n") + l.hlctl("runs").stdout
		})
	}
	mustNotBegin := func(n int) {
		t.Helper()
		time.Sleep(windowCheck)
		if runs := l.hlctl("runs").stdout; strings.Count(runs, "  window") != n {
			t.Fatalf("want %d runs by the window:\n%s", n, runs)
		}
	}

	l.publishUpdates("plain,kernel", "pve2", "k3s-2")
	boots := l.countBoots()

	l.fault("node-cordon", "k3s-1") // as kured does
	nextWindow()
	mustNotBegin(0)
	l.fault("node-cordon", "k3s-1", "off")
	awaitResult(1, "updated k3s-2; restarted k3s-2; 1 up to date")
	l.mustHaveBooted(boots(), "k3s-2")
	l.awaitStatus("pending on 1 host")

	// A budget defers only a restart, and the next window is used.
	l.publishUpdates("plain,kernel", "k3s-2")
	l.publishUpdates("plain", "k3s-1")
	l.inGuest("k3s-1", "echo '{kind: PodDisruptionBudget, metadata: {name: photos, namespace: default}}' | k3s kubectl create -f -")
	nextWindow()
	awaitResult(2, "updated k3s-2 and k3s-1.\n- k3s-2: restart postponed to the next maintenance window: PodDisruptionBudget default/photos")
	l.mustHaveBooted(boots(), "k3s-2")
	if r := l.hlctl("exec", "k3s-1", "--", "sudo", "k3s", "kubectl", "get", "nodes"); strings.Contains(r.stdout, "SchedulingDisabled") {
		t.Errorf("the deferred restart has left a cordon: %s", r)
	}

	spec = l.writeEditedSpec(spec, func(d doc) { at(d, "k3s")["overrideBudgets"] = "always" })
	nextWindow()
	awaitResult(3, "k3s-2: overrode PodDisruptionBudget default/photos")
	l.mustHaveBooted(boots(), "k3s-2", "k3s-2")

	// A failure stops the windows.
	spec = l.writeEditedSpec(spec, func(d doc) {
		at(d, "defaults", "timeouts")["verify"] = "1s"
		at(d, "guests", "k3s-2")["verify"] = []string{"test ! -e /etc/broken"}
	})
	l.mustApply(spec, 0)
	l.inGuest("k3s-2", "touch /etc/broken")
	l.publishUpdates("plain", "k3s-2")
	nextWindow()
	awaitResult(4, "Automatic updates are suspended")
	l.awaitStatus("Updates in the maintenance window are suspended")

	l.inGuest("k3s-2", "rm /etc/broken")
	nextWindow()
	mustNotBegin(4)
	l.mustDo(0, "update")
	awaitResult(5, "2 up to date")
}

// windowCheck is longer than the controller takes to see that a window is open.
const windowCheck = 45 * time.Second

// receiveNotifications lets the controller notify. The function that it returns gives the messages so far that have the words.
func (l *lab) receiveNotifications(words string) func() []string {
	var mu sync.Mutex
	var got []string
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		if strings.Contains(string(text), words) {
			got = append(got, string(text))
		}
		fmt.Fprint(w, "{}")
	}))
	l.t.Cleanup(receiver.Close)
	l.configure("controller", "controller-1", fmt.Sprintf(`notify: {urls: ["ntfy://%s/topic?scheme=http"]}`, receiver.Listener.Addr()))
	l.eventually("the controller notifies", func() (bool, string) {
		r := l.hlctl("notify", "test")
		return r.exit == 0, r.String()
	})
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(got)
	}
}
