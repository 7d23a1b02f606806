package redact

import (
	"strings"
	"testing"
)

func TestLogMasksSecretsAndKeepsCauses(t *testing.T) {
	for text, want := range map[string]string{
		"login with hunter22 failed":                       "login with *** failed",
		"got K10ab12::server:abc, retrying":                "got ***, retrying",
		`msg="{\"password\":\"abc\"}"`:                     `msg="{\"password\":\"***"}"`,
		"token: abc\nk3s --token abcdefgh -v":              "token: ***\nk3s --token *** -v",
		"K3S_TOKEN=abc http://me:abc@proxy":                "K3S_TOKEN=*** http://***@proxy",
		"-----BEGIN EC PRIVATE KEY-----\nabc":              "***",
		"\x1b[0;32mOK\x1b[0m\r\n\xff":                      "OK\n?",
		"failed to validate token: no route to host, true": "failed to validate token: no route to host, true",
	} {
		if got := Log(text, "hunter22", "true"); got != want {
			t.Errorf("Log(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestTailKeepsNoHalfSecret(t *testing.T) {
	if got := Tail("hunter22" + strings.Repeat(" ", MaxLogBytes-4)); strings.TrimSpace(got) != "" {
		t.Errorf("Tail begins with %.8q, want only spaces", got)
	}
}
