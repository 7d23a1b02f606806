package notify

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/test/expect"
)

func (r *rig) status(t *testing.T) *controllerv1.StatusResponse {
	t.Helper()
	s := new(controllerv1.StatusResponse)
	expect.NoError(t, "AddToStatus", r.AddToStatus(t.Context(), s))
	return s
}

// serviceAt returns the service of a URL in which HOST is a server with that handler.
func serviceAt(t *testing.T, url string, handler http.HandlerFunc) service {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	s, err := newService(strings.Replace(url, "HOST", server.Listener.Addr().String(), 1))
	expect.NoError(t, url, err)
	return s
}

func TestRedirectIsADeliveryOnlyIfItKeepsTheMessage(t *testing.T) {
	for _, url := range []string{"http://HOST/hunter2", "ntfy://HOST/hunter2?scheme=http", "http://HOST/message?token=hunter2"} {
		for code, delivers := range map[int]bool{http.StatusFound: false, http.StatusSeeOther: false, http.StatusPermanentRedirect: true} {
			err := serviceAt(t, url, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/moved" {
					http.Redirect(w, r, "/moved?from=secret", code)
					return
				}
				fmt.Fprint(w, "{}")
			}).send(t.Context(), "text", false)

			expect.Equal(t, fmt.Sprintf("delivery to %s after %d (%v)", url, code, err), err == nil, delivers)
			wantNoSecret(t, err)
		}
	}
}

func TestMessageHasThePriorityOfItsSeverity(t *testing.T) {
	for _, c := range []struct{ url, usual, critical string }{
		{"http://HOST/message?token=Aaaaaaaaaaaaaaa", `"priority":5`, `"priority":8`},
		{"http://HOST/push/message?token=gtfya.aaaaaaaaaabbbbbbbbbb", "/push/message?token=gtfya.aaaaaaaaaabbbbbbbbbb ", `"priority":8`},
		{"gotify://HOST/Aaaaaaaaaaaaaaa?disabletls=yes&Priority=2", `"priority":2`, `"priority":2`},
		{"ntfy://HOST/topic?scheme=http", "<Default>", "<High>"},
		{"http://HOST/topic", "/topic <>", "/topic <high>"},
	} {
		requests := make(chan string, 1)
		s := serviceAt(t, c.url, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			requests <- fmt.Sprintf("%s <%s%s> %s", r.URL, r.Header.Get("Priority"), r.Header.Get("X-Priority"), body)
			fmt.Fprint(w, "{}")
		})

		for critical, want := range map[bool]string{false: c.usual, true: c.critical} {
			expect.NoError(t, c.url, s.send(t.Context(), "text", critical))
			expect.Contains(t, <-requests, want)
		}
	}
}

func TestUndeliveredNotificationIsInTheStatusUntilItArrives(t *testing.T) {
	r := &receiver{down: true}
	n := newRig(t, new(memoryStore), Config{URLs: []string{ntfyURL(t, r)}})
	n.observeAfter(t, 0, 2)
	failures := fmt.Sprint(n.status(t).GetNotifyFailures())
	expect.Contains(t, failures, "ntfy-", "503")
	expect.Absent(t, failures, "hunter2", "secret-topic")
	expect.Equal(t, "critical", n.st.notices.Queue[0].Critical, true)

	r.setDown(false)
	n.observeAfter(t, retryDelay, 2)
	expect.Equal(t, "failures", len(n.status(t).GetNotifyFailures()), 0)
}

func TestRefusedMessageBlocksNoOther(t *testing.T) {
	r := &receiver{refuses: "is stopped"}
	n := newRig(t, new(memoryStore), Config{URLs: []string{ntfyURL(t, r)}})
	n.observeAfter(t, 0, 2)
	n.observeAfter(t, 10*time.Second)
	n.observeAfter(t, resolveDelay)

	mustHaveReceived(t, r, "home: Guest k3s-2 is healthy again, after 10 s")
	expect.Equal(t, "queued notices", len(n.st.notices.Queue), 0)
}

func TestLongMessageIsShortenedToTheServicesLimit(t *testing.T) {
	const ntfyLimit = 4096
	bodies := make(chan []byte, 1)
	s := serviceAt(t, "ntfy://HOST/topic?scheme=http", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- body
		fmt.Fprint(w, "{}")
	})

	for _, start := range []string{"a", "ab"} { // one of them is cut inside a letter
		expect.NoError(t, "send", s.send(t.Context(), start+strings.Repeat("ü", ntfyLimit), false))
		body := <-bodies
		if len(body) > ntfyLimit || !utf8.Valid(body) {
			t.Errorf("the message has %d bytes, want valid UTF-8 of at most %d", len(body), ntfyLimit)
		}
		expect.Contains(t, string(body), start+"ü", "hlctl status")
	}
}
