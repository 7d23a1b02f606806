package image

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
)

// newClient returns the HTTP client for URLs in a Spec. It takes proxies from the agent's
// environment, which the systemd unit sets.
func newClient() *http.Client {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	// Do not ask for gzip: it would hide the image's length.
	transport.DisableCompression = true
	// Use one connection per response, so that data past the Content-Length can be detected. HTTP/2
	// does not help with a single file, and must not be offered, or servers would use it.
	transport.DisableKeepAlives = true
	transport.Protocols = new(http.Protocols)
	transport.Protocols.SetHTTP1(true)
	transport.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}}
	transport.ReadBufferSize = 64 << 10

	dial := transport.DialContext
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return newCountingConn(conn), nil
	}

	// This is used only without a proxy. With a proxy, net/http sets up TLS itself.
	transport.DialTLSContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}

		cfg := transport.TLSClientConfig.Clone()
		cfg.ServerName, _, _ = net.SplitHostPort(address)
		secure := tls.Client(conn, cfg)
		limit := transport.TLSHandshakeTimeout
		ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no response to the TLS handshake within %s", limit))
		defer cancel()
		if err := secure.HandshakeContext(ctx); err != nil {
			_ = conn.Close()
			return nil, cmp.Or(context.Cause(ctx), err)
		}
		return newCountingConn(secure), nil
	}

	return &http.Client{Transport: transport, CheckRedirect: checkRedirect}
}

// digestKnown is a context key that marks a request whose response is verified against a digest.
type digestKnown struct{}

// errDowngrade is returned when a file without a known digest would be redirected to http.
var errDowngrade = errdefs.Errorf(errdefs.ErrRefused, "the server redirects from https to http, which is not safe")

// checkRedirect forbids a redirect from https to http unless the content is verified by a digest.
// Download servers often redirect to http mirrors.
func checkRedirect(req *http.Request, via []*http.Request) error {
	if len(via) >= 10 {
		return errdefs.Errorf(errdefs.ErrUnavailable, "stopped after 10 redirects")
	}
	if via[0].URL.Scheme == "https" && req.URL.Scheme != "https" && req.Context().Value(digestKnown{}) == nil {
		return errDowngrade
	}
	return nil
}

// incoming is a file that a source is sending.
type incoming struct {
	body io.ReadCloser
	// from is the offset of the first byte in body.
	from int64
	// total is the size of the whole file in bytes, or 0 if unknown.
	total int64
	// etag is the strong ETag, or empty.
	etag string
	// sentExtraData reports whether the server sent more than it announced. Call it after body has ended.
	sentExtraData func() bool
}

// get requests a file from offset on. The response may still start at 0, if the server does not
// support ranges or the file no longer has the ETag. An empty etag accepts any version of the file.
func (s *Store) get(ctx context.Context, address string, offset int64, etag string) (*incoming, error) {
	if !strings.HasPrefix(address, "http://") && !strings.HasPrefix(address, "https://") {
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "URL %s: only file:, http: and https: are supported", MaskURL(address))
	}

	ctx, cancel := context.WithCancelCause(ctx)
	w := &stallGuard{ctx: ctx, cancel: cancel, timeout: s.stallTimeout}
	var conn *countingConn
	trace := &httptrace.ClientTrace{GotConn: func(i httptrace.GotConnInfo) { conn, _ = i.Conn.(*countingConn) }}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, trace), http.MethodGet, address, nil)
	if err != nil {
		cancel(nil)
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "address %s: %w", MaskURL(address), withoutURL(err))
	}
	if offset > 0 {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
		if etag != "" {
			req.Header.Set("If-Range", etag)
		}
	}

	w.start()
	resp, err := s.client.Do(req) //nolint:bodyclose // w closes the body
	w.timer.Stop()
	if err != nil {
		if c := context.Cause(ctx); c != nil {
			err = c
		}
		cancel(nil)
		kind := errdefs.ErrUnavailable
		if errors.Is(err, errdefs.ErrRefused) {
			kind = errdefs.ErrRefused
		}
		return nil, errdefs.Errorf(kind, "get %s: %w", MaskURL(address), withoutURL(err))
	}

	w.body = resp.Body
	in, err := parseResponse(resp, offset)
	if err != nil {
		_ = w.Close()
		return nil, fmt.Errorf("get %s: %w", MaskURL(address), err)
	}
	in.body = w
	in.sentExtraData = func() bool { return conn != nil && resp.ContentLength > 0 && conn.sentMoreThan(resp.ContentLength) }
	return in, nil
}

// parseResponse interprets the status and headers of a response.
func parseResponse(resp *http.Response, offset int64) (*incoming, error) {
	in := &incoming{total: max(resp.ContentLength, 0)}
	if e := resp.Header.Get("ETag"); strings.HasPrefix(e, `"`) {
		in.etag = e
	}

	switch code := resp.StatusCode; {
	case code == http.StatusOK:
		return in, nil
	case code == http.StatusPartialContent && offset > 0:
		from, to, total, err := parseContentRange(resp.Header.Get("Content-Range"))
		otherLength := resp.ContentLength >= 0 && resp.ContentLength != to-from+1
		pastTheEnd := total > 0 && to >= total
		if err != nil || from != offset || otherLength || pastTheEnd {
			return nil, errOtherRange
		}
		in.from = from
		in.total = total
		return in, nil
	case code == http.StatusRequestedRangeNotSatisfiable && offset > 0:
		return nil, errOtherRange
	case code == http.StatusNotFound || code == http.StatusGone:
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "the server returned %s", resp.Status)
	case code == http.StatusUnauthorized || code == http.StatusForbidden:
		return nil, &statusError{text: "the server returned " + resp.Status}
	case code == http.StatusRequestTimeout || code == http.StatusTooManyRequests || code >= 500:
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "the server returned %s", resp.Status)
	}
	return nil, &statusError{text: "the server returned " + resp.Status}
}

// errOtherRange means that the server rejected the requested range, or sent a different one.
var errOtherRange = errdefs.Errorf(errdefs.ErrUnavailable, "the server returned the wrong byte range")

// statusError is an HTTP status that a retry will not change.
type statusError struct{ text string }

func (e *statusError) Error() string { return e.text }
func (e *statusError) Unwrap() error { return errdefs.ErrUnavailable }

// parseContentRange parses "bytes FROM-TO/TOTAL". It returns a total of 0 for "*".
func parseContentRange(s string) (from, to, total int64, err error) {
	rest, hasUnit := strings.CutPrefix(s, "bytes ")
	span, size, hasSize := strings.Cut(rest, "/")
	first, last, hasEnd := strings.Cut(span, "-")
	if !hasUnit || !hasSize || !hasEnd {
		return 0, 0, 0, errors.New("no range of bytes")
	}

	from, fromErr := strconv.ParseInt(first, 10, 64)
	to, toErr := strconv.ParseInt(last, 10, 64)
	if size != "*" {
		total, err = strconv.ParseInt(size, 10, 64)
	}
	err = errors.Join(err, fromErr, toErr)

	impossible := from < 0 || to < from || to == math.MaxInt64
	if err == nil && impossible {
		err = errors.New("no range of bytes")
	}
	return from, to, total, err
}

// withoutURL strips the URL from an error of net/http or net/url, because the URL may contain a password
// or a signature.
func withoutURL(err error) error {
	var ue *url.Error
	if !errors.As(err, &ue) {
		return rewordClosedError(err)
	}
	// For these two errors, net/http quotes the whole URL in the message.
	switch text := ue.Err.Error(); {
	case strings.HasPrefix(text, "failed to parse Location header"):
		return errors.New("the server redirects to an invalid URL")
	case strings.HasPrefix(text, "invalid proxy address"):
		return errors.New("the proxy in the agent's environment is not a valid URL (systemctl show -p Environment hl-agent)")
	}
	return rewordClosedError(ue.Err)
}

// rewordClosedError replaces net.ErrClosed, which only says that our side closed the connection, with a neutral
// message.
func rewordClosedError(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return errors.New("the connection was closed")
	}
	return err
}

// stallGuard is a body that cancels a stalled transfer. Only the time spent inside Read counts, so the
// caller may be slow.
type stallGuard struct {
	body    io.ReadCloser
	ctx     context.Context // the request's context, which holds the cause of a cancellation
	cancel  context.CancelCauseFunc
	timer   *time.Timer
	timeout time.Duration
}

func (g *stallGuard) start() {
	stalled := errdefs.Errorf(errdefs.ErrUnavailable, "no data received for %s", g.timeout)
	g.timer = time.AfterFunc(g.timeout, func() { g.cancel(stalled) })
}

func (g *stallGuard) Read(p []byte) (int, error) {
	g.timer.Reset(g.timeout)
	n, err := g.body.Read(p)
	g.timer.Stop()
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, errdefs.ErrRefused) { // with ErrRefused, a peer withdraws the data it sent
		if cause := context.Cause(g.ctx); cause != nil {
			err = cause
		}
		// This also hides io.ErrUnexpectedEOF, so that a cut connection is not mistaken for the end
		// of the file.
		err = errdefs.Errorf(errdefs.ErrUnavailable, "the transfer was interrupted: %v", rewordClosedError(err))
	}
	return n, err
}

func (g *stallGuard) Close() error {
	g.timer.Stop()
	err := g.body.Close()
	g.cancel(nil)
	return err
}

// countingConn is a connection for one response that counts the bytes received. net/http hides any data
// that a server sends past its Content-Length.
type countingConn struct {
	net.Conn
	mu     sync.Mutex
	begin  []byte // the response header so far; nil once it is complete
	header int64  // length of the header
	got    int64
	closed chan struct{}
	once   sync.Once
}

func newCountingConn(c net.Conn) *countingConn {
	return &countingConn{Conn: c, begin: []byte{}, closed: make(chan struct{})}
}

func (l *countingConn) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	l.count(p[:n])
	return n, err
}

func (l *countingConn) count(p []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.got += int64(len(p))
	if l.begin == nil {
		return
	}

	l.begin = append(l.begin, p...)
	for {
		i := bytes.Index(l.begin, []byte("\r\n\r\n"))
		if i < 0 {
			return
		}
		l.header += int64(i) + 4
		interim := bytes.HasPrefix(l.begin, []byte("HTTP/1.1 1")) // "103 Early Hints": another header follows
		l.begin = l.begin[i+4:]
		if !interim {
			l.begin = nil
			return
		}
	}
}

// extraDataTimeout is how long Close waits for data past the announced length. A correct server has closed
// the connection by then.
const extraDataTimeout = 200 * time.Millisecond

// Close checks for extra data, and then closes the connection.
func (l *countingConn) Close() error {
	l.once.Do(func() {
		defer close(l.closed)
		if l.Conn.SetReadDeadline(time.Now().Add(extraDataTimeout)) == nil {
			var b [1]byte
			n, _ := l.Conn.Read(b[:])
			l.count(b[:n])
		}
	})
	return l.Conn.Close()
}

// sentMoreThan reports whether the server sent more than the header and a body of the given length.
func (l *countingConn) sentMoreThan(body int64) bool {
	select {
	case <-l.closed: // net/http closes it after the last byte of the body
	case <-time.After(5 * extraDataTimeout):
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.begin == nil && l.got > l.header+body
}
