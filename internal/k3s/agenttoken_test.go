package k3s

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestAgentTokenNeedsDistinctNodePassword(t *testing.T) {
	prefix := "K10" + strings.Repeat("a", 64) + "::"
	for file, want := range map[string]bool{"": false, prefix + "server:s": false, prefix + "server:rotated": false, prefix + "node:s": false, prefix + "node:a:b\n": true} {
		token, got := SeparateAgentToken(NewSecret(prefix+"server:s"), NewSecret(file))
		if got != want {
			t.Errorf("%q: separate is %v", file, got)
		}
		if text := AgentTokenConfig(token).Reveal(); want && text != "agent-token: \"a:b\"\n" {
			t.Errorf("a server gets %q", text)
		}
	}
}

func TestAgentTokenIsNeverOutdated(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	for token, want := range map[string]bool{"K10a::node:old": false, "K10a::server:old": true, "old": true} {
		if err := os.WriteFile(file, []byte(token+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}

		out, _ := exec.CommandContext(t.Context(), "sh", "-c", prologue+strings.ReplaceAll(tokenSection, TokenPath, file)).Output()
		p, err := ParseProbe(out)
		if err != nil {
			t.Fatalf("ParseProbe: %v", err)
		}
		if got := TokenOutdated(p.TokenID, TokenID(NewSecret("new"))); got != want {
			t.Errorf("TokenOutdated of %s = %v, want %v", token, got, want)
		}
	}
}
