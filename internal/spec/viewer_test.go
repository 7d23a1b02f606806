package spec

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

const specWithSecrets = `apiVersion: homelab/v1
name: home
networks: {lan: {range: 192.0.2.20-192.0.2.49}}
k3s:
  env: {API_KEY: PASSWORD}
  config: {etcd-s3-proxy: "http://me:PASSWORD@example.org", kubelet-arg: [a=b, token=PASSWORD]}
  registries: {configs: {example.org/a: {auth: {auth: PASSWORD}}}}
  verify: [check PASSWORD]
  manifests:
  - db: "{apiVersion: v1, kind: Secret, metadata: {name: db}, stringData: {password: PASSWORD}}"
guests:
  server: {k3s: {role: server}, cloudInit: {runcmd: [login PASSWORD]}, verify: [check PASSWORD]}
`

// parseGuess parses a Spec with a guess for each PASSWORD, beside a stored Spec with the password hunter2.
func parseGuess(t *testing.T, text, guess string) (*Spec, []Uncompared) {
	t.Helper()
	stored := strings.ReplaceAll(specWithSecrets, "PASSWORD", "hunter2")
	_, faults := Parse("homelab.yaml", []byte(text))
	expect.None(t, "faults", faults)

	s, uncompared, ok := ParseForViewer("homelab.yaml", []byte(strings.ReplaceAll(text, "PASSWORD", guess)), []byte(stored))
	if !ok {
		t.Fatalf("ParseForViewer failed for:\n%s", text)
	}
	return s, uncompared
}

func TestViewersSpecDoesNotDependOnItsSecrets(t *testing.T) {
	renamed := strings.Replace(specWithSecrets, "  server: {", "  main: {was: server, ", 1)
	for _, text := range []string{specWithSecrets, renamed} {
		right, _ := parseGuess(t, text, "hunter2")
		wrong, uncompared := parseGuess(t, text, "hunter3")

		expect.None(t, "differences between the guesses", Changes(right, wrong))
		expect.Contains(t, fmt.Sprint(uncompared), "k3s.manifests.db", "k3s.env", "k3s.registries", ".cloudInit", "k3s.config.etcd-s3-proxy")
	}
}

func TestViewersSpecKeepsItsOtherChanges(t *testing.T) {
	s, uncompared := parseGuess(t, strings.NewReplacer("name: db", "name: other", "a=b", "a=c").Replace(specWithSecrets), "hunter3")

	expect.Contains(t, s.K3s.Manifests["db"], "name: other")
	expect.Contains(t, fmt.Sprint(s.K3s.Config), "a=c")
	expect.Contains(t, fmt.Sprint(uncompared), "{k3s.manifests.db [secret/other] [secret/db]}")
}
