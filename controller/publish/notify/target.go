package notify

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nicholas-fedor/shoutrrr/pkg/format"
)

// target is a service's URL in the form that the library gets. Users have stored URLs for shoutrrr 0.13, and the present
// library refuses some of them or reads them differently. The stored URL never changes, because the service's id is its digest.
type target struct {
	kind string
	// address is the URL without its query and its fragment.
	address  string
	query    query
	fragment string
	// restore is set if address has a placeholder for a value that the library refuses. It puts the value into a request.
	restore func(*http.Request)
}

func (s service) target() target {
	t := target{kind: s.kind}
	rest, fragment, _ := strings.Cut(s.url, "#")
	address, rawQuery, _ := strings.Cut(rest, "?")
	t.address = address
	t.fragment = fragment

	if s.kind == "ntfy" {
		rawQuery = strings.ReplaceAll(rawQuery, ";", "%3B") // separates actions
	}
	t.query = parseQuery(rawQuery)
	if s.kind != "generic" { // a webhook gets its query as it is
		t.query = t.query.withoutRepeatedKeys()
	}

	if slices.Contains(selfHosted, s.kind) {
		t.address = portWithoutHost.ReplaceAllString(t.address, "${1}localhost$2")
	}
	if adapt, ok := adapters[s.kind]; ok {
		adapt(&t)
	}
	return t
}

func (t target) String() string {
	text := t.address
	if len(t.query) > 0 {
		text += "?" + t.query.String()
	}
	if t.fragment != "" {
		text += "#" + t.fragment
	}
	return text
}

// selfHosted has the services for which a port without a host means this machine. The library would refuse the URL, or use ntfy.sh.
var (
	selfHosted      = []string{"bark", "generic", "gotify", "matrix", "mattermost", "ntfy", "rocketchat", "smtp", "zulip"}
	portWithoutHost = regexp.MustCompile(`^([^/]*//(?:[^/]*@)?)(:\d+(?:/.*)?)$`)
)

var adapters = map[string]func(*target){
	"bark":     (*target).adaptBark,
	"generic":  (*target).adaptWebhook,
	"gotify":   (*target).adaptGotify,
	"ntfy":     (*target).adaptNtfy,
	"pushover": (*target).adaptPushover,
	"smtp":     (*target).adaptSMTP,
	"teams":    (*target).adaptTeams,
	"telegram": (*target).adaptTelegram,
}

// adaptBark sends no badge in place of a negative one.
func (t *target) adaptBark() {
	if strings.HasPrefix(t.query.get("badge"), "-") {
		t.query.remove("badge")
	}
}

// webhookKeys are settings of the library if they are in lower case. Any other spelling is a parameter of the webhook.
var webhookKeys = []string{"contenttype", "disabletls", "messagekey", "method", "template", "title", "titlekey"}

func (t *target) adaptWebhook() {
	for i, pair := range t.query {
		lower := strings.ToLower(pairKey(pair))
		if pairKey(pair) != lower && slices.Contains(webhookKeys, lower) {
			t.query[i] = format.EscapeKey(pair)
		}
	}

	if t.query.get("template") == "" {
		t.query.remove("contenttype") // the body is plain text
	}
}

// adaptGotify accepts any token, because other servers offer Gotify's API with tokens of their own. Not all of them read
// the token from a header, which is the library's default.
func (t *target) adaptGotify() {
	const (
		placeholder = "Aaaaaaaaaaaaaaa"
		tokenHeader = "X-Gotify-Key"
	)
	u, err := url.Parse(t.address)
	if err != nil {
		return
	}
	folder, token, _ := strings.CutLast(strings.TrimSuffix(u.Path, "/"), "/")
	if token == "" {
		return
	}

	u.Path = folder + "/" + placeholder
	t.address = u.String()
	if !t.query.has("useheader") {
		t.query.set("useheader", "no")
	}

	t.restore = func(req *http.Request) {
		if req.Header.Get(tokenHeader) != "" {
			req.Header.Set(tokenHeader, token)
			return
		}
		req.URL.RawQuery = "token=" + url.QueryEscape(token)
	}
}

// adaptNtfy posts plain text to the URL's whole path. For a path of several parts, the library would post JSON to the parent.
func (t *target) adaptNtfy() {
	if !t.query.isYes("disabletls") {
		t.query.remove("disabletls") // it would override scheme=http
	}

	u, err := url.Parse(t.address)
	if err != nil || strings.Trim(u.Path, "/") == "" {
		return
	}

	path := u.Path
	u.Path = "/placeholder"
	t.address = u.String()
	t.restore = func(req *http.Request) { req.URL.Path = path }
}

// adaptPushover uses the normal priority in place of one that Pushover does not have.
func (t *target) adaptPushover() {
	priority, err := strconv.Atoi(t.query.get("priority"))
	if err == nil && (priority < -2 || priority > 2) {
		t.query.set("priority", "0")
	}
}

// adaptSMTP adds what the library requires: a host, quotes around a sender's name with a comma, and a domain for a local user.
func (t *target) adaptSMTP() {
	t.address = withoutHost.ReplaceAllString(t.address, "${1}localhost$2")

	for _, key := range []string{"from", "fromaddress"} {
		if t.query.has(key) {
			sender := nameWithComma.ReplaceAllString(t.query.get(key), `"$1" $2`)
			t.query.set(key, withDomain(sender))
		}
	}

	t.query.replaceItems("to", withDomain)
	t.query.replaceItems("toaddresses", withDomain)
}

var (
	withoutHost   = regexp.MustCompile(`^([^/]*//(?:[^/]*@)?)(/.*)?$`)
	nameWithComma = regexp.MustCompile(`^([^"<]*,[^"<]*?) *(<[^<>]+>)$`)
	localUser     = regexp.MustCompile(`^[\w.-]+$`)
)

// withDomain turns the name of a local user, such as root, into an email address.
func withDomain(address string) string { return localUser.ReplaceAllString(address, "$0@localhost") }

// teamsConnector matches teams://GROUP@TENANT/ID/OWNER/SIGNATURE, the URL of an Office 365 connector.
var teamsConnector = regexp.MustCompile(`^(?i:teams)://([^/@]+@[^/]+)/([^/]+/[^/]+/[^/]+)/?$`)

// adaptTeams sends to an Office 365 connector as a webhook. The library knows only Power Automate workflows.
func (t *target) adaptTeams() {
	host := t.query.get("host")
	parts := teamsConnector.FindStringSubmatch(t.address)
	scheme, webAddress, _ := strings.Cut(t.address, "://")
	switch {
	case parts != nil && strings.HasSuffix(host, ".webhook.office.com"):
		t.address = "generic://" + host + "/webhookb2/" + parts[1] + "/IncomingWebhook/" + parts[2]
	case strings.EqualFold(scheme, "teams+https") && strings.Contains(webAddress, ".webhook.office.com/webhookb2/"):
		t.address = "generic://" + webAddress
	default:
		return
	}

	card := query{"template=json", "messagekey=text", "$@type=MessageCard"}
	if title := t.query.get("title"); title != "" {
		card.set("title", title)
	}
	if color := t.query.get("color"); color != "" {
		card.set("$themeColor", color)
	}
	t.query = card
}

// adaptTelegram sends to the chat itself if the thread in CHAT:THREAD is not a positive number.
func (t *target) adaptTelegram() {
	t.query.replaceItems("chats", withoutInvalidThread)
	t.query.replaceItems("channels", withoutInvalidThread)
}

func withoutInvalidThread(chat string) string {
	id, thread, _ := strings.Cut(chat, ":")
	if number, err := strconv.Atoi(thread); err != nil || number < 1 {
		return id
	}
	return chat
}
