package notify

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/nicholas-fedor/shoutrrr/pkg/types"
)

// maxRedirects is the limit of net/http, which a CheckRedirect function replaces.
const maxRedirects = 10

// network is how the library reaches a service.
type network struct {
	transport http.RoundTripper
	// dial connects the services that do not use HTTP. If it is nil, the library connects them.
	dial types.DialContextFunc
}

// withoutProxy has the services that ignore HTTPS_PROXY and HTTP_PROXY. They are often in the local network.
var withoutProxy = []string{"gotify", "mattermost", "ntfy"}

// newTransport returns a transport for one message. The library does not apply a URL's TLS settings to a client that it is given.
func (s service) newTransport() *http.Transport {
	transport := &http.Transport{
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: s.target().skipsVerification()}, //nolint:gosec // only if the URL asks for it
		ForceAttemptHTTP2: true,
		DisableKeepAlives: true,
	}
	if !slices.Contains(withoutProxy, s.kind) {
		transport.Proxy = http.ProxyFromEnvironment
	}
	return transport
}

// skipsVerification reports whether the URL turns off the verification of an HTTPS server's certificate.
func (t target) skipsVerification() bool {
	keys := []string{"skiptlsverify"}
	switch t.kind {
	case "gotify":
		keys = append(keys, "insecureskipverify", "disabletls") // a plain HTTP address may redirect to HTTPS
	case "ntfy":
		keys = append(keys, "disabletlsverification")
	case "smtp":
		return false // the key is about the mail server, and HTTPS is used only for OAuth tokens
	}
	return slices.ContainsFunc(keys, t.query.isYes)
}

// client sends the HTTP requests of every service. The library's own clients take the page behind a 303 for a delivery,
// and refuse to follow a 307 or 308 to another host.
type client struct {
	http    http.Client
	restore func(*http.Request)
}

func newClient(transport http.RoundTripper, restore func(*http.Request)) *client {
	return &client{http: http.Client{Transport: transport, CheckRedirect: checkRedirect}, restore: restore}
}

// Do sends a request of the library, with the real value in place of the target's placeholder.
func (c *client) Do(req *http.Request) (*http.Response, error) {
	if c.restore != nil {
		req = req.Clone(req.Context())
		c.restore(req)
	}
	return c.http.Do(req)
}

// checkRedirect refuses a redirect that drops the message. Otherwise a login page would count as a delivery.
func checkRedirect(next *http.Request, via []*http.Request) error {
	dropsBody := via[0].ContentLength != 0 && next.ContentLength == 0
	changesMethod := next.Method != via[0].Method // Join posts its message in the query, without a body

	switch {
	case dropsBody || changesMethod:
		const advice = "use the final address, without a login page"
		return fmt.Errorf("the service returned a redirect (%d) that drops the message; %s", next.Response.StatusCode, advice)
	case len(via) >= maxRedirects:
		return errors.New("too many redirects")
	}

	next.Header.Del("Referer") // it has the secret URL
	return nil
}
