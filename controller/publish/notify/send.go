package notify

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/nicholas-fedor/shoutrrr/pkg/router"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/ntfy"
	"github.com/nicholas-fedor/shoutrrr/pkg/types"

	"github.com/homeiac/homelab/internal/remediation"
)

const (
	sendTimeout = 10 * time.Second
	// maxRedirects is the limit of net/http, which a CheckRedirect function replaces.
	maxRedirects = 10
)

// priorities has the query parameter that sets a message's priority, for each service that has one.
var priorities = map[string]struct{ usual, critical string }{
	"gotify":   {usual: "priority=5", critical: "priority=8"}, // its Android app shows nothing for the default, 0
	"ntfy":     {critical: "priority=high"},
	"generic":  {critical: "@X-Priority=high"}, // a header, for a self-hosted ntfy
	"pushover": {critical: "priority=1"},
	"opsgenie": {critical: "priority=P1"},
}

// maxBytes has the length of the longest message for each service that refuses a longer one. The values leave room for a title.
var maxBytes = map[string]int{
	"pushover": 1024, "discord": 2000, "signal": 2000, "bark": 3000,
	"ntfy": 4000, "telegram": 4000, "slack": 4000, "googlechat": 4000, "lark": 4000, "wecom": 4000, "mattermost": 4000, "rocketchat": 4000, "zulip": 4000,
	"generic": 4000, // it may be a self-hosted ntfy
}

// shorten cuts a text to the service's limit. A refused message would be retried for a week, and never arrive.
func (s service) shorten(text string) string {
	limit, hasLimit := maxBytes[s.kind]
	if !hasLimit || len(text) <= limit {
		return text
	}
	end := "…\n" + remediation.Status.To("for the details").String()
	return strings.ToValidUTF8(text[:limit-len(end)], "") + end
}

// The library sends webhooks with the default client, and accepts no other.
func init() { http.DefaultClient.CheckRedirect = checkRedirect }

// checkRedirect refuses a redirect that drops the request's body. Otherwise a login page would count as a delivery.
func checkRedirect(next *http.Request, via []*http.Request) error {
	switch {
	case via[0].ContentLength != 0 && next.ContentLength == 0:
		return fmt.Errorf("the service returned a redirect (%d) that drops the message; use the final address, without a login page", next.Response.StatusCode)
	case len(via) >= maxRedirects:
		return errors.New("too many redirects")
	}
	return nil
}

// send sends a text. The error does not contain the URL or a part of it.
func (s service) send(text string, critical bool) error {
	sender, err := new(router.ServiceRouter).Locate(s.urlWithPriority(critical))
	if err != nil {
		return s.redactError(err)
	}

	if own, ok := sender.(interface{ GetHTTPClient() *http.Client }); ok {
		own.GetHTTPClient().CheckRedirect = checkRedirect
	}

	text = s.shorten(text)
	switch to := sender.(type) {
	case *ntfy.Service:
		err = sendToNtfy(to, text)
	default:
		err = to.Send(text, &types.Params{})
	}
	if err != nil {
		return s.redactError(err)
	}
	return nil
}

// urlWithPriority returns the URL with the priority for a message, unless the user has set a priority there.
func (s service) urlWithPriority(critical bool) string {
	parameter := priorities[s.kind].usual
	if critical {
		parameter = priorities[s.kind].critical
	}

	_, query, hasQuery := strings.Cut(s.url, "?")
	switch {
	case parameter == "", strings.Contains(strings.ToLower(query), "priority="):
		return s.url
	case hasQuery:
		return s.url + "&" + parameter
	}
	return s.url + "?" + parameter
}

// sendToNtfy sends with a client like the library's own, which cannot be given checkRedirect.
func sendToNtfy(to *ntfy.Service, text string) error {
	security := &tls.Config{InsecureSkipVerify: to.Config.DisableTLSVerification} //nolint:gosec // only if the URL asks for it
	to.SetHTTPClient(&http.Client{
		Timeout:       sendTimeout,
		CheckRedirect: checkRedirect,
		Transport:     &http.Transport{TLSClientConfig: security, DisableKeepAlives: true},
	})
	return to.Send(text, &types.Params{})
}
