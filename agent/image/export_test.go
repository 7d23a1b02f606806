package image

import (
	"net/http"
	"net/url"
	"time"
)

// Proxy makes a Store ask a proxy, as HTTPS_PROXY in the agent's environment does;
// net/http never asks one for an address of this machine.
func (s *Store) Proxy(proxy *url.URL) {
	s.client.Transport.(*http.Transport).Proxy = http.ProxyURL(proxy)
}

// Hurry lets a Store wait less than a person would: for who sends nothing, for
// peers that have nothing yet, and before it asks again.
func (s *Store) Hurry(stall, patience time.Duration) *Store {
	s.stall = stall
	s.patience = patience
	s.retry = time.Millisecond
	s.every = 0
	return s
}

// Dry lets a Store wait less for who has no more than is there.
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
