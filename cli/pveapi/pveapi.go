// Package pveapi reads paths of Proxmox's REST API with a token. It verifies the certificate before the token is
// sent, and can only GET. Package discover parses the answers.
//
// Of the library, only Session is used: docs/decisions has the reasons.
package pveapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/Telmate/proxmox-api-go/proxmox"

	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/redact"
)

// Address is where a pveproxy listens.
type Address struct{ Host, Port string }

func (a Address) String() string { return net.JoinHostPort(a.Host, a.Port) }

var hostForm = regexp.MustCompile(`^[0-9A-Za-z:][0-9A-Za-z.:_-]*$`)

// ParseAddress reads https://HOST[:PORT], also as copied from a browser, or HOST[:PORT]. The default port is 8006
// for the second form only. The error does not quote the text, which may hold a secret.
func ParseAddress(text string) (Address, error) {
	port := "443"
	if !strings.Contains(text, "://") {
		text = "https://" + text
		port = "8006"
	}

	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" || u.User != nil || !hostForm.MatchString(u.Hostname()) {
		return Address{}, errdefs.Errorf(errdefs.ErrInvalid, "the address must have the form https://HOST:8006, without a user or a token")
	}

	if u.Port() != "" {
		port = u.Port()
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return Address{}, errdefs.Errorf(errdefs.ErrInvalid, "the address has no valid port; Proxmox listens on 8006")
	}
	return Address{strings.ToLower(u.Hostname()), port}, nil
}

// BrokenError means that an API cannot be used, because of its certificate or its port. The host may still work.
type BrokenError struct {
	Cause string
	// Repair says how to make the API usable again.
	Repair string
}

func (e *BrokenError) Error() string { return e.Cause }

// The statuses with which pveproxy reports that it could not pass a request on to another node.
const (
	statusNoConnection = 595
	statusNoHandshake  = 596
)

// maxBody bounds an answer. The list of 10,000 VMs has 3 MiB.
const maxBody = 16 << 20

// Client reads one API. It is safe for concurrent use.
type Client struct {
	session *proxmox.Session
	http    *http.Client
	secret  string
}

// Login returns a client that sends the token with each request. It makes no call.
func (s *Server) Login(token Token) (*Client, error) {
	client := &http.Client{
		// The transport has no proxy, and redirects are not followed: the token goes to this server only.
		Transport:     boundedTransport{&http.Transport{TLSClientConfig: s.config, DialContext: dialer.DialContext, TLSHandshakeTimeout: connectTimeout}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	session, err := proxmox.NewSession("https://"+s.address.String()+"/api2/json", client, "", nil)
	if err != nil {
		return nil, err
	}
	session.SetAPIToken(token.ID, token.secret)
	return &Client{session, client, token.secret}, nil
}

// Close closes the client's idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Get returns the data of a path. It returns ErrDenied if the token is refused, ErrNotFound for a guest that does
// not exist, and a *BrokenError if the API of the node that the path names is broken.
func (c *Client) Get(ctx context.Context, path string) ([]byte, error) {
	req, err := c.session.NewRequest(http.MethodGet, c.session.ApiUrl+path, nil, nil)
	if err != nil {
		return nil, err
	}
	resp, err := c.session.Do(req.WithContext(ctx))
	if resp == nil {
		// The error may quote a malformed answer.
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "GET %s: %s", path, c.sanitizeText(causeOf(err)))
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, c.responseError(path, resp)
	}

	var answer struct {
		Data json.RawMessage `json:"data"`
	}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil || answer.Data == nil || string(answer.Data) == "null" {
		return nil, fmt.Errorf("GET %s: the response is not from a Proxmox VE API", path)
	}
	return answer.Data, nil
}

// responseError returns the error of an answer. Proxmox puts the reason into the status line.
func (c *Client) responseError(path string, resp *http.Response) error {
	text := fmt.Sprintf("GET %s: %s", path, c.sanitizeText(resp.Status))
	switch code := resp.StatusCode; {
	case code == http.StatusUnauthorized:
		return errdefs.Errorf(errdefs.ErrDenied, "%s", text)
	case code == http.StatusInternalServerError && strings.Contains(resp.Status, ".conf' does not exist"):
		return errdefs.Errorf(errdefs.ErrNotFound, "%s", text)
	case code == statusNoHandshake:
		return &BrokenError{"the host's API is not working (" + c.sanitizeText(resp.Status) + ")", renewCertificate}
	case code == statusNoConnection && strings.Contains(resp.Status, "refused"):
		return &BrokenError{"the host's API port is closed (" + c.sanitizeText(resp.Status) + ")", startProxy}
	case code == statusNoConnection:
		return errdefs.Errorf(errdefs.ErrUnavailable, "the host is powered off or unreachable (%s)", c.sanitizeText(resp.Status))
	}
	return errors.New(text)
}

// sanitizeText makes a server's text safe to print.
func (c *Client) sanitizeText(text string) string {
	return discover.Sanitize(strings.ReplaceAll(text, c.secret, redact.Hidden))
}

// causeOf returns the text of a connection's error, without the addresses.
func causeOf(err error) string {
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() {
		return "timed out"
	}
	for inner := errors.Unwrap(err); inner != nil; inner = errors.Unwrap(inner) {
		err = inner
	}
	return err.Error()
}

// boundedTransport reads each body up to maxBody, because Session reads bodies without a limit.
type boundedTransport struct{ *http.Transport }

func (t boundedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.Transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxBody+1))
	if err != nil {
		return nil, err
	}
	if len(body) > maxBody {
		return nil, fmt.Errorf("the response is larger than %d MiB", maxBody>>20)
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	return resp, nil
}
