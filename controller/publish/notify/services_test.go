package notify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nicholas-fedor/shoutrrr/pkg/router"
	"github.com/nicholas-fedor/shoutrrr/pkg/types"

	"github.com/homeiac/homelab/test/expect"
)

// exampleURLs has a URL for each service of the library. The tests send to them only over a network in memory.
// XMPP has an IP address and a port, because it would look up a name in DNS without using the dialer.
var exampleURLs = map[string]string{
	"bark":          "bark://:hunter2@host.invalid",
	"discord":       "discord://hunter2@123",
	"generic":       "generic://host.invalid/hunter2",
	"googlechat":    "googlechat://host.invalid/v1/spaces/secret/messages?key=hunter2&token=hunter2",
	"gotify":        "gotify://host.invalid/Ahunter2hunter2",
	"hangouts":      "hangouts://host.invalid/v1/spaces/secret/messages?key=hunter2&token=hunter2",
	"homeassistant": "homeassistant://hunter2@host.invalid",
	"ifttt":         "ifttt://hunter2/?events=secret",
	"join":          "join://shoutrrr:hunter2@join/?devices=secret",
	"lark":          "lark://open.larksuite.com/hunter2",
	"matrix":        "matrix://anna:hunter2@host.invalid/?rooms=secret",
	"mattermost":    "mattermost://host.invalid/hunter2",
	"mqtt":          "mqtt://anna:hunter2@host.invalid/secret",
	"mqtts":         "mqtts://anna:hunter2@host.invalid/secret",
	"notifiarr":     "notifiarr://hunter2",
	"ntfy":          "ntfy://anna:hunter2+%21@host.invalid/secret",
	"opsgenie":      "opsgenie://host.invalid/hunter2",
	"pagerduty":     "pagerduty://host.invalid/" + strings.Repeat("a", 32),
	"pushbullet":    "pushbullet://hunter2" + strings.Repeat("a", 27) + "/secret",
	"pushover":      "pushover://shoutrrr:hunter2@secret",
	"rocketchat":    "rocketchat://host.invalid/hunter2/secret",
	"signal":        "signal://anna:hunter2@host.invalid/+15550100/+15550101",
	"signalgrid":    "signalgrid://hunter2@secret",
	"slack":         "slack://hook:TAAAAAAAA-BAAAAAAAA-hunter2aaaaaaaaaaaaaaaaa@webhook",
	"smtp":          "smtp://anna:hunter2@host.invalid/?from=a@example.org&to=secret@example.org",
	"teams":         "teams://?host=https%3A%2F%2Fa.logic.azure.com%2Fworkflows%2Fsecret%3Fsig%3Dhunter2",
	"telegram":      "telegram://123:hunter2@telegram?chats=secret",
	"twilio":        "twilio://AC" + strings.Repeat("a", 32) + ":hunter2@+15555550100/+15555550101",
	"wecom":         "wecom://hunter2",
	"xmpp":          "xmpp://anna:hunter2@127.0.0.1:5222/?to=secret@example.org",
	"xmpps":         "xmpps://anna:hunter2@127.0.0.1:5222/?to=secret@example.org",
	"zulip":         "zulip://bot%40example.org:hunter2@host.invalid?stream=secret",
}

// forEachService runs a subtest with a fake clock for each service of the library, so that a new service cannot be missed.
func forEachService(t *testing.T, test func(t *testing.T, s service, usesHTTP bool)) {
	t.Helper()
	for _, kind := range new(router.ServiceRouter).ListServices() {
		if kind == "logger" { // sends nothing
			continue
		}

		t.Run(kind, func(t *testing.T) {
			s, err := newService(exampleURLs[kind])
			expect.NoError(t, "its entry in exampleURLs", err)

			sender, err := new(router.ServiceRouter).NewService(kind)
			expect.NoError(t, "NewService", err)
			_, takesClient := sender.(types.HTTPClientSetter)
			_, takesDialer := sender.(types.DialContextSetter)
			if !takesClient && !takesDialer {
				t.Fatal("the service accepts neither an HTTP client nor a dialer, so no guard applies to it")
			}

			synctest.Test(t, func(t *testing.T) { test(t, s, !takesDialer) })
		})
	}
}

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(req *http.Request) (*http.Response, error) { return f(req) }

// inMemory returns a network in which a handler answers every HTTP request, and every other connection is refused.
func inMemory(handler http.HandlerFunc) network {
	return network{
		transport: transportFunc(func(req *http.Request) (*http.Response, error) {
			answer := httptest.NewRecorder()
			handler(answer, req)
			resp := answer.Result()
			resp.Request = req
			return resp, nil
		}),
		dial: func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("connection refused") },
	}
}

// failing returns a network in which every request and connection ends with the error of a function.
func failing(fail func(context.Context) error) network {
	return network{
		transport: transportFunc(func(req *http.Request) (*http.Response, error) { return nil, fail(req.Context()) }),
		dial:      func(ctx context.Context, _, _ string) (net.Conn, error) { return nil, fail(ctx) },
	}
}

func TestNoServiceTakesALoginPageForADelivery(t *testing.T) {
	forEachService(t, func(t *testing.T, s service, usesHTTP bool) {
		if !usesHTTP {
			return
		}

		for _, code := range []int{http.StatusMovedPermanently, http.StatusFound, http.StatusSeeOther} {
			err := s.sendOver(t.Context(), inMemory(func(w http.ResponseWriter, r *http.Request) {
				isLookup := r.Method == http.MethodGet && r.URL.Path == "/_matrix/client/v3/login"
				switch {
				case isLookup:
					fmt.Fprint(w, `{"flows":[{"type":"m.login.password"}]}`)
				case r.URL.Path == "/login":
					fmt.Fprint(w, "{}")
				default:
					http.Redirect(w, r, "/login?from=secret", code)
				}
			}), "text", false)

			expect.ErrorText(t, fmt.Sprint("send with ", code), err, "drops the")
			wantNoSecret(t, err)
		}
	})
}

func TestEveryServiceTimesOut(t *testing.T) {
	forEachService(t, func(t *testing.T, s service, _ bool) {
		start := time.Now()
		err := s.sendOver(t.Context(), failing(func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}), "text", false)

		expect.ErrorText(t, "send", err, "timed out")
		expect.Equal(t, "duration", time.Since(start), sendTimeout)
	})
}

func TestNoServiceHasASecretInItsErrors(t *testing.T) {
	forEachService(t, func(t *testing.T, s service, _ bool) {
		_, secrets, _ := strings.Cut(s.url, "://")
		for _, over := range []network{
			failing(func(context.Context) error { return errors.New("cannot reach " + secrets) }),
			inMemory(func(w http.ResponseWriter, r *http.Request) {
				_, password, _ := r.BasicAuth()
				w.WriteHeader(http.StatusBadRequest)
				fmt.Fprintf(w, `{"error":%[1]q,"message":%[1]q,"description":%[1]q}`, "refused "+r.URL.RequestURI()+" "+password)
			}),
		} {
			err := s.sendOver(t.Context(), over, "text", false)
			expect.ErrorText(t, "send", err, s.kind+": ")
			wantNoSecret(t, err)
		}
	})
}

func TestIncompleteURLOfAnyServiceCausesNoPanic(t *testing.T) {
	for _, kind := range new(router.ServiceRouter).ListServices() {
		for _, rest := range []string{"://", "://host.invalid", "://a@host.invalid/", "://:a@host.invalid/b?rooms=,", "+https://", "+://"} {
			_, err := newService(kind + rest)
			wantNoSecret(t, err)
		}
	}
}

func TestURLOfAnEarlierReleaseReachesItsService(t *testing.T) {
	const connector = "POST https://org.webhook.office.com/webhookb2/group@tenant/IncomingWebhook/id/owner/sig "
	gotify3 := "gtfya." + strings.Repeat("a", 43)

	for url, want := range map[string][]string{
		"gotify://host.invalid/" + gotify3:                            {"POST https://host.invalid/message?token=" + gotify3 + " ", `"priority":8`},
		"gotify://host.invalid/push/other/":                           {"POST https://host.invalid/push/message?token=other ", `"priority":8`},
		"gotify://host.invalid/other?useheader=yes":                   {"POST https://host.invalid/message ", "X-Gotify-Key:[other]"},
		"gotify://host.invalid/other?priority=2&Priority=2":           {`"priority":2`},
		"ntfy://host.invalid/base/topic":                              {"POST https://host.invalid/base/topic ", "Priority:[High]", "] text"},
		"ntfy://host.invalid/topic?scheme=https&disabletls=yes":       {"POST http://host.invalid/topic "},
		"ntfy://host.invalid/topic?scheme=http&disabletls=no":         {"POST http://host.invalid/topic "},
		"ntfy://host.invalid/topic?actions=a;b&title=100%":            {"Actions:[a;b]"},
		"ntfy://:8080/topic":                                          {"POST https://localhost:8080/topic "},
		"https://host.invalid/hook#":                                  {"POST https://host.invalid/hook ", "X-Priority:[high]"},
		"https://host.invalid/hook?a=1&a=2&b=1;c=2":                   {"POST https://host.invalid/hook?a=1&a=2 "},
		"https://host.invalid/hook?Method=notify":                     {"POST https://host.invalid/hook?Method=notify "},
		"generic://host.invalid/hook?contenttype=application/json":    {"Content-Type:[text/plain]"},
		"generic://host.invalid/hook?template=json&$room=hall":        {"Content-Type:[application/json]", `"room":"hall"`},
		"bark://:key@host.invalid?badge=-1":                           {"POST https://host.invalid/push ", `"body":"text"`},
		"bark://:key@host.invalid?badge=3":                            {`"badge":3`},
		"telegram://123:key@telegram?chats=-100:general":              {`"chat_id":"-100"`},
		"telegram://123:key@telegram?Channels=@home:,-100:0,-200:7":   {`"chat_id":"@home"`, `"chat_id":"-100"`, `"message_thread_id":7`},
		"opsgenie://host.invalid/key":                                 {`"priority":"P1"`},
		"pushover://shoutrrr:token@user":                              {"priority=1"},
		"pushover://shoutrrr:token@user?priority=2":                   {"priority=2", "retry=", "expire="},
		"pushover://shoutrrr:token@user?priority=5":                   {"message=text"},
		"zulip://bot%40example.org:key@host.invalid?stream=a&title=b": {"topic=b", "content=text&"},

		"teams://group@tenant/id/owner/sig?host=org.webhook.office.com&title=Home":                 {connector, `"text":"text"`, `"title":"Home"`},
		"teams+https://org.webhook.office.com/webhookb2/group@tenant/IncomingWebhook/id/owner/sig": {connector, `"text":"text"`},
	} {
		t.Run(url, func(t *testing.T) {
			s, err := newService(url)
			expect.NoError(t, "newService", err)

			var request string
			err = s.sendOver(t.Context(), inMemory(func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				request += fmt.Sprintf("%s %s %v %s", r.Method, r.URL, r.Header, body)
				fmt.Fprint(w, `{"status":1,"code":200,"ok":true}`)
			}), "text", true)

			expect.NoError(t, "send", err)
			expect.Contains(t, request, want...)
		})
	}
}

func TestRedirectToAnotherHostKeepsTheMessageAndHasNoReferrer(t *testing.T) {
	s, err := newService("https://old.invalid/hunter2")
	expect.NoError(t, "newService", err)

	var received string
	err = s.sendOver(t.Context(), inMemory(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Host == "old.invalid" {
			http.Redirect(w, r, "https://new.invalid/", http.StatusTemporaryRedirect)
			return
		}
		body, _ := io.ReadAll(r.Body)
		received = r.Referer() + string(body)
	}), "text", false)

	expect.NoError(t, "send", err)
	expect.Equal(t, "referrer and body", received, "text")
}

func TestCertificateIsVerifiedUnlessTheURLTurnsThatOff(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }))
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // the refused handshakes
	server.StartTLS()
	defer server.Close()

	for url, delivers := range map[string]bool{
		"ntfy://HOST/topic":                            false,
		"ntfy://HOST/topic?skiptlsverify=no":           false,
		"ntfy://HOST/topic?DisableTLSVerification=yes": true,
		"gotify://HOST/token":                          false,
		"gotify://HOST/token?insecureskipverify=true":  true,
		"generic://HOST/hook?insecureskipverify=true":  false,
		"generic://HOST/hook?skiptlsverify=yes":        true,
	} {
		s, err := newService(strings.Replace(url, "HOST", server.Listener.Addr().String(), 1))
		expect.NoError(t, url, err)

		err = s.send(t.Context(), "text", false)
		expect.Equal(t, fmt.Sprintf("delivery to %s (%v)", url, err), err == nil, delivers)
	}
}
