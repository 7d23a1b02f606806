package image

import (
	"net/http"
	"net/url"
	"time"
)

// SetProxy makes a Store use a proxy, as HTTPS_PROXY in the agent's environment does. net/http ignores that variable for
// addresses of this machine.
func (s *Store) Proxy(proxy *url.URL) {
	s.client.Transport.(*http.Transport).Proxy = http.ProxyURL(proxy)
}

// WithShortTimeouts shortens the waits for a stalled sender, for peers that have no data yet, and before a retry.
func (s *Store) Hurry(stall, patience time.Duration) *Store {
	s.stall = stall
	s.patience = patience
	s.retry = time.Millisecond
	s.every = 0
	return s
}

// WithShortPeerTimeouts shortens the waits for a peer that has run out of data.
func (s *Store) Dry(dry, lull time.Duration) *Store {
	s.stalledPartTimeout = dry
	s.lull = lull
	return s
}

// For fuzzing.
var (
	ReadHead  = readHead
	FromList  = digestsFromList
	Unpacker  = newDecompressor
	HeadBytes = headBytes
)
