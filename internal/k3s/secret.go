package k3s

import (
	"crypto/subtle"
	"fmt"
	"log/slog"
)

// hidden replaces a Secret in all output.
const hidden = "***"

// A Secret is a token or key that prints as ***. It holds a pointer, because fmt prints unexported
// fields of an enclosing struct without calling their String method.
type Secret struct{ value *string }

// NewSecret wraps s as a Secret.
func NewSecret(s string) Secret {
	if s == "" {
		return Secret{}
	}
	return Secret{value: &s}
}

// Reveal returns the secret text. Reviewers should check every call to it.
func (s Secret) Reveal() string {
	if s.value == nil {
		return ""
	}
	return *s.value
}

// Bytes is Reveal for a field of the protocol.
func (s Secret) Bytes() []byte { return []byte(s.Reveal()) }

// IsZero reports whether the secret is empty.
func (s Secret) IsZero() bool { return s.value == nil }

// Equal compares two secrets in constant time.
func (s Secret) Equal(o Secret) bool {
	return subtle.ConstantTimeCompare([]byte(s.Reveal()), []byte(o.Reveal())) == 1
}

// String prints ***.
func (s Secret) String() string { return hidden }

// GoString prints ***.
func (s Secret) GoString() string { return hidden }

// Format prints *** for every verb.
func (s Secret) Format(f fmt.State, _ rune) { _, _ = f.Write([]byte(hidden)) }

// MarshalJSON returns "***", so that a Secret is never sent as JSON.
func (s Secret) MarshalJSON() ([]byte, error) { return []byte(`"` + hidden + `"`), nil }

// MarshalText returns ***.
func (s Secret) MarshalText() ([]byte, error) { return []byte(hidden), nil }

// MarshalYAML returns ***.
func (s Secret) MarshalYAML() (any, error) { return hidden, nil }

// LogValue returns ***.
func (s Secret) LogValue() slog.Value { return slog.StringValue(hidden) }
