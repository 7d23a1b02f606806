package backup

import (
	"crypto/x509"
	"regexp"
	"strings"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// Credentials give access to a bucket.
type Credentials struct {
	keyID, secret string
	region        string
	defaultRegion string // of the user's profile, so the bucket may be elsewhere
	caBundle      string // the path of further CA certificates
	addressing    string // "virtual" if the server wants the bucket in its host name
}

// CredentialsForm says what a credentials file contains, for messages.
const CredentialsForm = "the lines AWS_ACCESS_KEY_ID=... and AWS_SECRET_ACCESS_KEY=..."

// ParseCredentials reads lines of KEY=VALUE. An environment file, one profile of AWS's tools, and one remote of rclone
// all have that form. Errors quote no value.
func ParseCredentials(text []byte) (Credentials, error) {
	var c Credentials
	fields := map[string]*string{
		"AWS_ACCESS_KEY_ID": &c.keyID, "ACCESS_KEY_ID": &c.keyID,
		"AWS_SECRET_ACCESS_KEY": &c.secret, "SECRET_ACCESS_KEY": &c.secret,
		"AWS_REGION": &c.region, "AWS_DEFAULT_REGION": &c.defaultRegion, "REGION": &c.defaultRegion,
		"AWS_CA_BUNDLE": &c.caBundle, "CA_BUNDLE": &c.caBundle,
		"ADDRESSING_STYLE": &c.addressing,
	}

	for line := range strings.Lines(string(text)) {
		assignment := strings.TrimPrefix(strings.TrimSpace(line), "export ")
		key, value, _ := strings.Cut(assignment, "=")
		key = strings.ToUpper(strings.TrimSpace(key))
		value = plainValue(value)
		switch field := fields[key]; {
		case field == nil:
		case *field != "":
			return Credentials{}, errdefs.Errorf(errdefs.ErrInvalid, "%s is set twice; remove one of the lines", key)
		default:
			*field = value
		}
	}

	if c.keyID == "" || c.secret == "" {
		return Credentials{}, errdefs.Errorf(errdefs.ErrInvalid, "the file must contain %s", CredentialsForm)
	}
	return c, nil
}

var (
	quotedValue = regexp.MustCompile(`^\s*(?:"([^"]*)"|'([^']*)')(?:\s+[#;].*)?$`)
	comment     = regexp.MustCompile(`[\s\p{Zs}][#;].*`)
)

// plainValue returns the text after = without its quotes and its comment. A comment begins with # or ; after white space,
// because a key may contain these characters.
func plainValue(text string) string {
	if m := quotedValue.FindStringSubmatch(text); m != nil {
		return m[1] + m[2]
	}
	return strings.Trim(strings.TrimSpace(comment.ReplaceAllString(text, "")), `"'`)
}

// rootCAs returns the system's CAs and those of caBundle. It returns ErrRefused if this machine lacks that file, so that
// the next host is tried.
func (c Credentials) rootCAs() (*x509.CertPool, error) {
	text, err := textfile.Read(c.caBundle)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "AWS_CA_BUNDLE of the credentials file: %v", err)
	}
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}
	if !pool.AppendCertsFromPEM(text) {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "AWS_CA_BUNDLE of the credentials file: %s has no certificate in PEM format", c.caBundle)
	}
	return pool, nil
}
