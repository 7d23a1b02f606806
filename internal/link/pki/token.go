package pki

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
)

const (
	// tokenPrefix helps people and secret scanners to recognize a token.
	tokenPrefix = "hl1_"
	secretBytes = 20
	sumBytes    = 4
	// maxTokenBytes limits the length of a token, in bytes.
	maxTokenBytes = 1024
)

// Token lets one process enrol, once. It contains the identity to issue, and the hash of the root
// that a controller must present before it receives the secret. A token's text form is one word.
// Printing a Token does not show its secret.
type Token struct {
	Identity
	// Root is the SHA-256 of the root's certificate in hex, see RootHash.
	Root string
	// Secret is stored only in the token. Controllers store its SecretHash.
	Secret []byte
}

// NewToken creates a token with a secret of 160 bits.
func NewToken(id Identity, root string) (Token, error) {
	t := Token{Identity: id, Root: root, Secret: make([]byte, secretBytes)}
	_, _ = rand.Read(t.Secret) // does not fail since Go 1.24
	return t, t.check()
}

func (t Token) check() error {
	if err := t.Check(); err != nil {
		return err
	}
	if sum, err := hex.DecodeString(t.Root); err != nil || len(sum) != sha256.Size {
		return errdefs.Errorf(errdefs.ErrInvalid, "the token contains no root hash")
	}
	if len(t.Secret) != secretBytes {
		return errdefs.Errorf(errdefs.ErrInvalid, "the token's secret has %d bytes instead of %d", len(t.Secret), secretBytes)
	}
	return nil
}

// SecretHash returns the hash that a controller stores instead of the secret. The secret is random,
// so a slow hash is not needed.
func SecretHash(secret []byte) string {
	sum := sha256.Sum256(secret)
	return hex.EncodeToString(sum[:])
}

// TokenID returns a token's short id for display and logs, given its SecretHash.
func TokenID(secretHash string) string { return secretHash[:min(12, len(secretHash))] }

// String returns the id of the token, without its secret.
func (t Token) String() string { return "token " + TokenID(SecretHash(t.Secret)) }

// GoString keeps the secret out of %#v.
func (t Token) GoString() string { return t.String() }

// Text returns the token in the form that the user pastes. The result is secret.
func (t Token) Text() string {
	var b bytes.Buffer
	for _, part := range []string{t.Fleet, t.Role, t.Name} {
		b.WriteByte(byte(len(part))) // a part has at most 63 bytes
		b.WriteString(part)
	}
	root, _ := hex.DecodeString(t.Root) // check has validated it
	b.Write(root)
	b.Write(t.Secret)
	b.Write(tokenSum(b.Bytes()))
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(b.Bytes())
}

// tokenSum returns the checksum that detects an incomplete paste before any request is sent.
func tokenSum(data []byte) []byte {
	sum := sha256.Sum256(data)
	return sum[:sumBytes]
}

// ParseToken parses a token's text form. Its errors are ErrInvalid, and never quote the text.
func ParseToken(text string) (Token, error) {
	bad := func(why string) (Token, error) {
		return Token{}, errdefs.Errorf(errdefs.ErrInvalid, "this is not a token (%s); paste the whole line that hlctl token create has printed", why)
	}

	text = strings.TrimSpace(text)
	word, ok := strings.CutPrefix(text, tokenPrefix)
	if !ok || len(text) > maxTokenBytes {
		return bad("it does not begin with " + tokenPrefix)
	}
	data, err := base64.RawURLEncoding.Strict().DecodeString(word)
	// Reject line breaks: the decoder ignores them, so one token would have many text forms.
	if err != nil || len(data) < sumBytes || strings.ContainsAny(word, "\r\n") {
		return bad("it contains invalid characters")
	}

	data, sum := data[:len(data)-sumBytes], data[len(data)-sumBytes:]
	if !bytes.Equal(sum, tokenSum(data)) {
		return bad("a part is missing or wrong")
	}

	var t Token
	for _, part := range []*string{&t.Fleet, &t.Role, &t.Name} {
		if len(data) == 0 || len(data) < 1+int(data[0]) {
			return bad("it is truncated")
		}
		n := 1 + int(data[0])
		*part = string(data[1:n])
		data = data[n:]
	}

	if len(data) != sha256.Size+secretBytes {
		return bad("its length is wrong")
	}
	t.Root = hex.EncodeToString(data[:sha256.Size])
	t.Secret = data[sha256.Size:]
	if err := t.check(); err != nil {
		return Token{}, fmt.Errorf("token: %w", err)
	}
	return t, nil
}

// Verify checks that a server is a controller of the token's fleet, and that it chains to the
// token's root.
func (t *Token) Verify(cs tls.ConnectionState, now time.Time) error {
	roots := x509.NewCertPool()
	above := x509.NewCertPool()
	found := false
	for _, cert := range cs.PeerCertificates[1:] {
		if RootHash(cert) == t.Root {
			roots.AddCert(cert)
			found = true
		} else {
			above.AddCert(cert)
		}
	}
	if !found {
		return errors.New("the server did not present the token's root certificate")
	}

	chains, err := cs.PeerCertificates[0].Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: above, CurrentTime: now, DNSName: ServerName(RoleController),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
	if err != nil {
		return err
	}

	if err := CheckChain(chains[0], t.Fleet); err != nil {
		return err
	}
	if id, err := IdentityOf(chains[0][0]); err != nil || id.Role != RoleController {
		return fmt.Errorf("the server is %s, not a controller", id)
	}
	return nil
}
