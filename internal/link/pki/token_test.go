package pki_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
)

func newToken(t *testing.T) pki.Token {
	t.Helper()
	token, err := pki.NewToken(pki.Identity{Fleet: "home", Role: pki.RoleAgent, Name: "pve1"}, strings.Repeat("ab", 32))
	if err != nil {
		t.Fatal(err)
	}
	return token
}

func TestTokenIsOneWordAndRoundTrips(t *testing.T) {
	token := newToken(t)
	text := token.Text()
	if strings.Trim(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-") != "" {
		t.Errorf("%q needs quoting", text)
	}

	back, err := pki.ParseToken("  " + text + "\n")
	if err != nil {
		t.Fatalf("ParseToken: %v", err)
	}
	if got := back.Text(); got != text {
		t.Errorf("Text = %q, want %q", got, text)
	}
	if back.Identity != token.Identity {
		t.Errorf("Identity = %v, want %v", back.Identity, token.Identity)
	}
	if back.Root != token.Root {
		t.Errorf("Root = %v, want %v", back.Root, token.Root)
	}

	for _, shown := range []string{fmt.Sprint(token), fmt.Sprintf("%+v", token), fmt.Sprintf("%#v", token)} {
		if strings.Contains(shown, text) || strings.Contains(shown, string(token.Secret)) {
			t.Errorf("the secret is shown: %q", shown)
		}
		if want := "token "; !strings.HasPrefix(shown, want) {
			t.Errorf("shown as %q, want the prefix %q", shown, want)
		}
	}
}

func TestInvalidTokensAreRejected(t *testing.T) {
	text := newToken(t).Text()
	for i := range len(text) {
		for _, bad := range []string{text[:i], text[:i] + "A" + text[i+1:], text[i+1:]} {
			if bad == text {
				continue
			}
			_, err := pki.ParseToken(bad)
			if !errors.Is(err, errdefs.ErrInvalid) {
				t.Fatalf("ParseToken(%q) = %v, want ErrInvalid", bad, err)
			}
			if len(bad) > 20 && strings.Contains(err.Error(), bad[10:]) {
				t.Fatalf("the error quotes the token: %v", err)
			}
		}
	}

	if _, err := pki.NewToken(pki.Identity{Fleet: "home", Role: pki.RoleAgent, Name: "../x"}, strings.Repeat("ab", 32)); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("NewToken with a bad name = %v, want ErrInvalid", err)
	}
	if _, err := pki.NewToken(pki.Identity{Fleet: "home", Role: pki.RoleAgent, Name: "x"}, "ab"); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("NewToken with a short hash = %v, want ErrInvalid", err)
	}
}

func FuzzParseToken(f *testing.F) {
	f.Add("hl1_")
	f.Add("hl1_BGhvbWUFYWdlbnQEcHZlMQ")
	whole, err := pki.NewToken(pki.Identity{Fleet: "home", Role: pki.RoleAgent, Name: "pve1"}, strings.Repeat("0f", 32))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(whole.Text())
	f.Add(whole.Text()[:20] + "\r\n" + whole.Text()[20:])
	f.Fuzz(func(t *testing.T, text string) {
		token, err := pki.ParseToken(text)
		if err == nil && token.Text() != strings.TrimSpace(text) {
			t.Errorf("%q reads as %q", text, token.Text())
		}
	})
}
