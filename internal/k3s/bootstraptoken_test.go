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

func TestDeniedByNamesTheWebhookOrPolicy(t *testing.T) {
	for message, want := range map[string]string{
		`Error from server: admission webhook "validate.kyverno.svc-fail" denied the request: no`:         "admission webhook validate.kyverno.svc-fail",
		`secrets "x" is forbidden: ValidatingAdmissionPolicy 'no-tokens' with binding 'b' denied request`: "ValidatingAdmissionPolicy no-tokens",
		`secrets "x" is forbidden: exceeded quota`:                                                        "",
	} {
		expect.Equal(t, message, DeniedBy(message), want)
	}
}
