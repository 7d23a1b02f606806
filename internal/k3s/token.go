package k3s

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"strings"
)

// A Token lets a guest join a cluster. Only a full token (K10…) contains the hash of the cluster's
// CA.
type Token struct {
	CAHash   string // 64 hexadecimal digits, "" for a short token
	User     string // server or node, "" for a short or bootstrap token
	Password Secret
}

// ParseToken reads a full token (K10<hash>::<user>:<password>), a bootstrap token
// (K10<hash>::<id>.<secret>) or a short one. Its errors never contain a part of the token.
func ParseToken(s Secret) (Token, error) {
	text := strings.TrimSpace(s.Reveal())
	if text == "" {
		return Token{}, errors.New("the token is empty")
	}
	if strings.ContainsAny(text, " \t\r\n") {
		return Token{}, errors.New("the token contains white space")
	}

	rest, full := strings.CutPrefix(text, "K10")
	hash, credentials, divided := strings.Cut(rest, "::")
	if !full || !divided {
		if divided {
			return Token{}, errors.New("the token has :: but does not begin with K10")
		}
		return Token{Password: NewSecret(text)}, nil
	}
	if b, err := hex.DecodeString(hash); err != nil || len(b) != sha256.Size {
		return Token{}, errors.New("the token's CA hash is not 64 hexadecimal digits")
	}

	user, password, named := strings.Cut(credentials, ":")
	if !named {
		user = ""
		password = credentials
	}
	if password == "" {
		return Token{}, errors.New("the token's password is empty")
	}
	return Token{CAHash: strings.ToLower(hash), User: user, Password: NewSecret(password)}, nil
}

// Full returns the token in the form that a token file contains.
func (t Token) Full() Secret {
	switch {
	case t.CAHash == "":
		return t.Password
	case t.User == "":
		return NewSecret("K10" + t.CAHash + "::" + t.Password.Reveal())
	}
	return NewSecret("K10" + t.CAHash + "::" + t.User + ":" + t.Password.Reveal())
}

// BootstrapPrefix is the prefix of the etcd key that holds the cluster's private keys, encrypted
// with the server token. The key ends with the first 12 hex digits of the SHA-256 of the token's
// password.
const BootstrapPrefix = "/bootstrap/"

// tokenIDLength is long enough to tell two tokens apart, but too short to confirm a guess of a weak
// token.
const tokenIDLength = 6

// TokenID returns an id for a token that does not reveal the token, or "" if the token is invalid.
func TokenID(s Secret) string {
	t, err := ParseToken(s)
	if err != nil {
		return ""
	}
	sum := sha256.Sum256([]byte(t.Password.Reveal()))
	return tokenIDOfSum(hex.EncodeToString(sum[:]))
}

// TokenIDOfKey returns the TokenID in an etcd bootstrap key, or "" for any other key.
func TokenIDOfKey(key string) string {
	if sum, ok := strings.CutPrefix(key, BootstrapPrefix); ok {
		return tokenIDOfSum(sum)
	}
	return ""
}

func tokenIDOfSum(sum string) string {
	if len(sum) < tokenIDLength || strings.Trim(sum[:tokenIDLength], "0123456789abcdef") != "" {
		return ""
	}
	return sum[:tokenIDLength]
}

// TokenOutdated reports whether a node's token id differs from the cluster's. It returns false if
// either id is unknown.
func TokenOutdated(node, cluster string) bool {
	return node != "" && cluster != "" && node != cluster
}

// tokenSection prints the SHA-256 of the password in the node's token file, or only the id of a bootstrap token.
var tokenSection = `section token-sum 2 sh -c 'read -r t <` + TokenPath + `; login=${t#K10*::}
case $login in
"") exit 1 ;;
` + agentUser + `:*) printf ` + agentSumPrefix + `; printf %s "${login#*:}" | sha256sum ;;
` + bootstrapTokenGlob + `) echo "` + bootstrapIDPrefix + `${login%.*}" ;;
*) printf %s "${t#K10*::*:}" | sha256sum ;;
esac'
`

// In the output of tokenSection, these precede the id of a bootstrap token, and the digest of an agent token.
const (
	bootstrapIDPrefix = "id:"
	agentSumPrefix    = "agent:"
)

// CAHash returns the CA hash in a cluster's tokens, as k3s calculates it: the hex SHA-256 of the CA
// file that /cacerts serves. If the file has several certificates (a custom CA, or after a
// rotation), k3s hashes the DER of the first certificate's root instead.
func CAHash(cacerts []byte) string {
	sum := sha256.Sum256(cacerts)
	if root := rootOf(cacerts); root != nil {
		sum = sha256.Sum256(root.Raw)
	}
	return hex.EncodeToString(sum[:])
}

// rootOf returns the root of the first certificate's chain. It returns nil if cacerts has only one
// certificate, or lacks that root.
func rootOf(cacerts []byte) *x509.Certificate {
	var certs []*x509.Certificate
	for block, rest := pem.Decode(cacerts); block != nil; block, rest = pem.Decode(rest) {
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil
		}
		certs = append(certs, c)
	}
	if len(certs) < 2 {
		return nil
	}

	with := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	for _, c := range certs[1:] {
		if len(c.AuthorityKeyId) == 0 || bytes.Equal(c.AuthorityKeyId, c.SubjectKeyId) {
			with.Roots.AddCert(c)
		} else {
			with.Intermediates.AddCert(c)
		}
	}

	chains, err := certs[0].Verify(with)
	if err != nil {
		return nil
	}
	return chains[0][len(chains[0])-1]
}
