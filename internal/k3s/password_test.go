package k3s

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"testing"

	"golang.org/x/crypto/scrypt"
)

func TestPasswordIsComparedWithItsSecret(t *testing.T) {
	password := rand.Text()
	derived, err := scrypt.Key([]byte(password), []byte{0xab}, 16, 8, 1, 64)
	if err != nil {
		t.Fatal(err)
	}
	secret := func(format string) []byte {
		hash := format + base64.RawStdEncoding.EncodeToString(derived)
		return fmt.Appendf(nil, `{"data":{"hash":%q}}`, base64.StdEncoding.EncodeToString([]byte(hash)))
	}

	for onDisk, want := range map[string]bool{password + "\n": true, "other": false, "": false} {
		got, err := PasswordMatches(secret("$1:ab:4:8:1:"), NewSecret(onDisk))
		if err != nil {
			t.Fatalf("PasswordMatches(%q): %v", onDisk, err)
		}
		if got != want {
			t.Errorf("PasswordMatches(%q) = %v, want %v", onDisk, got, want)
		}
	}

	for _, format := range []string{"$2:ab:4:8:1:", "$1:ab:40:8:1:"} {
		if _, err := PasswordMatches(secret(format), NewSecret(password)); err == nil {
			t.Errorf("%s is taken for known", format)
		}
	}
}
