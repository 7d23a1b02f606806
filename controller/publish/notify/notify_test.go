package notify

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/config"
	"github.com/homeiac/homelab/internal/present/problem/problemtest"
	"github.com/homeiac/homelab/internal/sys/loopback/loopbacktest"
	"github.com/homeiac/homelab/test/expect"
)

// receiver takes messages as an ntfy server does.
type receiver struct {
	mu   sync.Mutex
	got  []string
	down bool
	// refuses is a part of the messages that it does not accept.
	refuses string
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	body, _ := io.ReadAll(req.Body)
	if r.down || (r.refuses != "" && strings.Contains(string(body), r.refuses)) {
		http.Error(w, "try later", http.StatusServiceUnavailable)
		return
	}
	text, _, _ := strings.Cut(string(body), "\n")
	if strings.Contains(string(body), "hunter2") {
		text = string(body) // no test expects that
	}
	r.got = append(r.got, text)
	fmt.Fprint(w, "{}")
}

func (r *receiver) setDown(down bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.down = down
}

func (r *receiver) received() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.got)
}

// memoryStore is a store that counts its changes.
type memoryStore struct {
	mu      sync.Mutex
	notices store.Notices
	changes int
	urls    memoryURLs
}

func (m *memoryStore) Change(_ context.Context, change func(*store.Notices)) (store.Notices, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := store.Notices{Open: map[string]store.Incident{}, BlockedUntil: map[string]time.Time{}, Last: m.notices.Last, Queue: slices.Clone(m.notices.Queue)}
	for k, v := range m.notices.Open {
		next.Open[k] = v
	}
	for k, v := range m.notices.BlockedUntil {
		next.BlockedUntil[k] = v
	}
	next.Boots = map[string]store.Boot{}
	maps.Copy(next.Boots, m.notices.Boots)
	change(&next)
	m.changes++
	m.notices = next
	return next, nil
}

// rig is a controller's notifier with its clock.
type rig struct {
	*Notifier
	now   time.Time
	st    *memoryStore
	later []func(context.Context)
}

func newRig(t *testing.T, st *memoryStore, cfg Config) *rig {
	t.Helper()
	r := &rig{Notifier: New(cfg), now: noon, st: st}
	r.Fleet, r.Log, r.Now = "home", slog.New(slog.DiscardHandler), func() time.Time { return r.now }
	r.URLs = &st.urls
	r.Go = func(f func(context.Context)) { r.later = append(r.later, f) }
	return r
}

// observeAfter simulates an observation by the controller after some time, and sends the resulting notifications.
func (r *rig) observeAfter(t *testing.T, after time.Duration, crashed ...int) {
	t.Helper()
	r.now = r.now.Add(after)
	f := problemtest.Healthy(r.now)
	f.Began = r.now
	f.Crash(crashed...)
	f.Guest(2).Reason += "\nthe log of its console: password is hunter2"
	r.observe(t, f)
}

// observe simulates an observation of a fleet, and sends the resulting notifications.
func (r *rig) observe(t *testing.T, f *fleet) {
	t.Helper()
	r.HandleObservation(t.Context(), r.st, f.Status, nil)
	for _, f := range r.later {
		f(t.Context())
	}
	r.later = nil
}

const began = "home: k3s-2 is stopped: crashed, or shut down from inside the VM"

func mustHaveReceived(t *testing.T, r *receiver, want ...string) {
	t.Helper()
	if got := r.received(); !slices.Equal(got, want) {
		t.Fatalf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func ntfyURL(t *testing.T, r *receiver) string {
	t.Helper()
	server := httptest.NewServer(r)
	t.Cleanup(server.Close)
	return "ntfy://anna:hunter2@" + strings.TrimPrefix(server.URL, "http://") + "/secret-topic?scheme=http"
}

func TestEachIncidentGivesOneNotificationAndOneWhenItIsOver(t *testing.T) {
	r := new(receiver)
	cfg := Config{URLs: []string{ntfyURL(t, r)}}
	st := new(memoryStore)
	n := newRig(t, st, cfg)
	n.observeAfter(t, 0)
	mustHaveReceived(t, r)

	changes := st.changes
	for range 10 {
		n.observeAfter(t, 30*time.Second)
	}
	if st.changes != changes {
		t.Errorf("the store was written %d times for nothing", st.changes-changes)
	}

	n.observeAfter(t, 30*time.Second, 2)
	n.observeAfter(t, 10*time.Second, 2)
	mustHaveReceived(t, r, began)

	second := newRig(t, st, cfg) // another controller, or this one after a restart
	second.now = n.now
	second.observeAfter(t, time.Minute, 2)
	mustHaveReceived(t, r, began)

	n.observeAfter(t, 4*time.Minute)
	second.observeAfter(t, 4*time.Minute, 2) // it cannot reach the guest
	n.observeAfter(t, 30*time.Second)
	mustHaveReceived(t, r, began)

	n.observeAfter(t, resolveDelay)
	second.observeAfter(t, 2*time.Minute)
	mustHaveReceived(t, r, began, "home: Guest k3s-2 is healthy again, after 4 min")
	if len(st.notices.Queue)+len(st.notices.Open)+len(st.notices.BlockedUntil) != 0 {
		t.Errorf("left over: %+v", st.notices)
	}
}

func TestFailedNotificationsAreSentLaterOnceAndInOrder(t *testing.T) {
	r := &receiver{down: true}
	st := new(memoryStore)
	n := newRig(t, st, Config{URLs: []string{ntfyURL(t, r)}})
	n.observeAfter(t, 0, 2)
	n.observeAfter(t, 10*time.Second)
	n.observeAfter(t, resolveDelay)
	if len(st.notices.Queue) != 2 {
		t.Fatalf("notices = %+v, want 2 in the queue", st.notices)
	}
	if strings.Contains(fmt.Sprint(st.notices), "hunter2") || strings.Contains(fmt.Sprint(st.notices), "secret-topic") {
		t.Errorf("the store has the secrets of the URL: %+v", st.notices)
	}

	r.setDown(false)
	n.observeAfter(t, time.Second)
	mustHaveReceived(t, r) // it was asked a moment ago
	n.observeAfter(t, retryDelay)
	n.observeAfter(t, retryDelay)
	mustHaveReceived(t, r, began, "home: Guest k3s-2 is healthy again, after 10 s")
}

func TestQuietHoursDelayAllButALostQuorum(t *testing.T) {
	r := new(receiver)
	n := newRig(t, new(memoryStore), Config{URLs: []string{ntfyURL(t, r)}, Quiet: "12:00-13:00"}) // it is noon
	n.observeAfter(t, 0, 2)
	mustHaveReceived(t, r)
	n.observeAfter(t, time.Minute, 1, 2)
	lost := "home: Kubernetes is down: etcd quorum needs 2 of 3 servers, but has 1"
	mustHaveReceived(t, r, lost)
	n.observeAfter(t, time.Hour, 1, 2)
	mustHaveReceived(t, r, lost, began)
}

func TestNotificationTestNamesFailingService(t *testing.T) {
	up := new(receiver)
	down := &receiver{down: true}
	n := newRig(t, new(memoryStore), Config{URLs: []string{ntfyURL(t, up), ntfyURL(t, down)}})
	results, err := n.Test(t.Context())
	expect.NoError(t, "Test", err)
	if len(results) != 2 {
		t.Fatalf("results = %v, want 2 of them", results)
	}
	if results[0].GetError() != "" {
		t.Errorf("results[0].Error = %q, want none", results[0].GetError())
	}
	if !strings.Contains(results[1].GetError(), "503") {
		t.Errorf("results[1].Error = %q, want it to contain %q", results[1].GetError(), "503")
	}
	mustHaveReceived(t, up, "home: This is a test notification.")
}

// Nothing of a URL may be in a log: the library puts URLs into its errors, and a token can be anywhere.
func TestErrorsContainNoSecrets(t *testing.T) {
	address := loopbacktest.Address(t) // nobody listens there
	for _, u := range []string{
		"ntfy://anna:hunter2@" + address + "/secret-topic?scheme=http",
		"generic+http://" + address + "/hooks/secret-hook?token=hunter2",
		"gotify://" + address + "/Ahunter2hunter2?disabletls=yes",
		"mattermost://" + address + "/secret-hook?disabletls=yes",
		"smtp://anna:hunter2@" + address + "/?from=a@example.org&to=secret@example.org&encryption=None&usestarttls=no",
	} {
		s, err := newService(u)
		if err != nil {
			t.Fatal(err)
		}
		if err = s.send(t.Context(), "x", false); err == nil || !strings.Contains(err.Error(), "refused") {
			t.Errorf("send by %s = %v, want a refused connection", s.kind, err)
		}
		wantNoSecret(t, err)
	}

	// These services have a fixed server, which the test does not contact.
	for _, u := range []string{"telegram://110201543:hunter2@telegram?chats=secret-chat", "discord://hunter2@123"} {
		s, err := newService(u)
		if err != nil {
			t.Fatal(err)
		}
		_, parts, _ := strings.Cut(u, "://")
		wantNoSecret(t, s.redactError(fmt.Errorf("post https://api.example.org/bot%s/send: %q is refused", "110201543:hunter2", strings.FieldsFunc(parts, func(r rune) bool { return r == '@' || r == '=' }))))
	}
}

func wantNoSecret(t *testing.T, err error) {
	t.Helper()
	if text := fmt.Sprint(err); strings.Contains(text, "hunter2") || strings.Contains(text, "secret") {
		t.Errorf("error = %q, want no part of the URL", text)
	}
}

func TestInvalidQuietHoursAreSkippedAndReported(t *testing.T) {
	c := struct{ Notify Config }{}
	f := config.Parse("c.yaml", []byte(`notify: {quiet: "at night"}`), &c)
	c.Notify.Check(f)
	expect.NoError(t, "Check", f.Err())

	n := New(c.Notify)
	expect.Contains(t, strings.Join(n.Faults(), "\n"), "notify.quiet: not a time range")
	expect.Equal(t, "quiet hours", n.quiet == quietHours{}, true)
}

func TestInvalidURLsOfTheConfigurationAreSkippedAndReported(t *testing.T) {
	listed := new(receiver)
	filed := new(receiver)
	file := filepath.Join(t.TempDir(), "urls")
	expect.NoError(t, "WriteFile", os.WriteFile(file, []byte("# my phone\nhunter2\n\n"+ntfyURL(t, filed)+"\n"), 0o600))
	text := fmt.Sprintf(`{urls: ["pigeon://hunter2@loft", %q, "ntfy://hunter2@127.0.0.1", "hunter2/x://y"],
urlFiles: ["ntfy://127.0.0.1/hunter2", %q], heartbeat: 127.0.0.1/hunter2}`, ntfyURL(t, listed), file)

	var cfg Config
	f := config.Parse("c.yaml", []byte(text), &cfg)
	cfg.Check(f)
	expect.NoError(t, "Check", f.Err())
	n := newRig(t, new(memoryStore), cfg)

	faults := strings.Join(n.Faults(), "\n")
	expect.Equal(t, "number of faults", len(n.Faults()), 6)
	expect.Contains(t, faults, `notify.urls: entry 1: unknown service "pigeon"`, "notify.urls: entry 3: the URL is not valid for ntfy",
		"notify.urls: entry 4: the URL must have the form", "notify.urlFiles: entry 1: the file is missing", "notify.urlFiles: entry 2, line 2: ", "notify.heartbeat: ")
	expect.Absent(t, faults, "hunter2")

	n.observeAfter(t, 0, 2)
	mustHaveReceived(t, listed, began)
	mustHaveReceived(t, filed, began)
}

func TestIncompleteURLIsRefusedWithoutAPanic(t *testing.T) {
	for _, text := range []string{"pushbullet://", "rocketchat://host", "rocketchat://host/a", "join://", "discord://", "slack://", "teams+https://"} {
		if _, err := newService(text); err == nil {
			t.Errorf("newService(%q): got no error, want one", text)
		}
	}
}
