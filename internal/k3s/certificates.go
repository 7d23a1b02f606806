package k3s

import (
	"crypto/x509"
	"encoding/pem"
	"time"
)

// EarliestExpiry returns when the first of the PEM certificates in text expires, or zero if there is none. It skips the
// CAs that k3s appends to each, because a restart does not renew those.
func EarliestExpiry(text []byte) time.Time {
	var earliest time.Time
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil || c.IsCA {
			continue
		}
		if earliest.IsZero() || c.NotAfter.Before(earliest) {
			earliest = c.NotAfter
		}
	}
	return earliest
}
