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
		return Token{}, errors.New("the token holds white space")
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
		user, password = "", credentials
	}
	if password == "" {
		return Token{}, errors.New("the token's password is empty")
	}
	return Token{CAHash: strings.ToLower(hash), User: user, Password: NewSecret(password)}, nil
}

// Full returns the token as it is written into a file.
func (t Token) Full() Secret {
	switch {
	case t.CAHash == "":
		return t.Password
	case t.User == "":
		return NewSecret("K10" + t.CAHash + "::" + t.Password.Reveal())
	}
	return NewSecret("K10" + t.CAHash + "::" + t.User + ":" + t.Password.Reveal())
}

// BootstrapPrefix is the start of the key in etcd that holds the cluster's own keys, encrypted with the
// server token. The first 12 hexadecimal digits of the SHA-256 of the token's password follow.
const BootstrapPrefix = "/bootstrap/"

// tokenIDLength tells two tokens apart, and is too short to confirm a guess at a weak one.
const tokenIDLength = 6

// TokenID identifies a token without revealing it; empty for what is no token.
func TokenID(s Secret) string {
	t, err := ParseToken(s)
	if err != nil {
		return ""
	}
	sum := sha256.Sum256([]byte(t.Password.Reveal()))
	return tokenIDOfSum(hex.EncodeToString(sum[:]))
}

// TokenIDOfKey is the TokenID of the token that a key of etcd names; empty when it names none.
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

// TokenOutdated says whether a member is known to have another token than its cluster, by their ids.
func TokenOutdated(member, cluster string) bool {
	return member != "" && cluster != "" && member != cluster
}

// TokenSetting is the name of the change that gives a member the cluster's present token.
const TokenSetting = "k3s.token"

// tokenSection prints the SHA-256 of the password with which k3s starts.
const tokenSection = `section token-sum 2 sh -c 'read -r t <` + TokenPath + `; [ -n "$t" ] && printf %s "${t#K10*::*:}" | sha256sum'
`

// CAHash returns the hash that a token contains for a cluster, by k3s's own rule: the SHA-256 of
// the CA file that /cacerts serves, in hexadecimal. If the file contains several certificates (with
// a custom CA, or after a rotation), it is the hash of the first one's root, in DER.
func CAHash(cacerts []byte) string {
	sum := sha256.Sum256(cacerts)
	if root := rootOf(cacerts); root != nil {
		sum = sha256.Sum256(root.Raw)
	}
	return hex.EncodeToString(sum[:])
}

// rootOf returns the root of the first certificate; nil when there is only one certificate, or no
// root for it.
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
