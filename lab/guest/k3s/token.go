package k3s

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"strings"
)

// secret is a token taken apart: K10HASH::USER:PASS, K10HASH::ID.SECRET, or the last part alone.
type secret struct {
	hash string // of the server CA's PEM file; "" in the short form
	user string
	pass string
	// bootstrap is true for ID.SECRET, which is sent as a bearer token.
	bootstrap bool
}

var errTokenFormat = errors.New("failed to normalize server token; must be in format K10<CA-HASH>::<USERNAME>:<PASSWORD> or <PASSWORD>")

func parseToken(s string) (secret, error) {
	rest, long := strings.CutPrefix(s, "K10")
	if !long || !strings.Contains(s, "::") {
		if s == "" || strings.Contains(s, "::") {
			return secret{}, errTokenFormat
		}
		return secret{pass: s, bootstrap: bootstrapToken.MatchString(s)}, nil
	}
	hash, cred, _ := strings.Cut(rest, "::")
	if len(hash) == 64 && bootstrapToken.MatchString(cred) {
		return secret{hash: hash, pass: cred, bootstrap: true}, nil
	}
	user, pass, ok := strings.Cut(cred, ":")
	if len(hash) != 64 || !ok || pass == "" {
		return secret{}, errTokenFormat
	}
	return secret{hash: hash, user: user, pass: pass}, nil
}

func hashCA(pem []byte) string {
	h := sha256.Sum256(pem)
	return hex.EncodeToString(h[:])
}

func formatToken(ca []byte, user, pass string) string {
	return "K10" + hashCA(ca) + "::" + user + ":" + pass
}

func randomHex(bytes int) string {
	b := make([]byte, bytes)
	rand.Read(b)
	return hex.EncodeToString(b)
}
