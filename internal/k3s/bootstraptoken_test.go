package k3s

import (
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestProbeShowsOnlyTheIDOfABootstrapToken(t *testing.T) {
	full := "K10" + strings.Repeat("a", 64) + "::"
	made, _ := NewWorkerToken(rand.Text())
	file := filepath.Join(t.TempDir(), "token")
	for token, want := range map[string]string{
		full + "abcdef.0123456789abcdef":        "abcdef",
		"abcdef.0123456789abcdef":               "abcdef",
		full + made.Reveal():                    made.Reveal()[:bootstrapIDLength],
		full + "server:abcdef.0123456789abcdef": "",
		"abcdef.0123456789abcdef0":              "",
	} {
		expect.NoError(t, "WriteFile", os.WriteFile(file, []byte(token+"\n"), 0o600))
		out, _ := exec.CommandContext(t.Context(), "sh", "-c", prologue+strings.ReplaceAll(tokenSection, TokenPath, file)).Output()
		p, err := ParseProbe(out)
		expect.NoError(t, "ParseProbe", err)

		expect.Absent(t, string(out), token[len(token)-bootstrapSecretLength:])
		expect.Equal(t, "the probe's id of "+token, p.BootstrapTokenID, want)
		expect.Equal(t, "BootstrapTokenID of "+token, BootstrapTokenID(NewSecret(token)), want)
		expect.Equal(t, token+" is outdated after a rotation", TokenOutdated(p.TokenID, TokenID(NewSecret("new"))), want == "")
	}
}
