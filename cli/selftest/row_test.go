package selftest

import (
	"testing"

	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/test/expect"
)

func TestHeadlineGivesNoAdviceAboutAVM(t *testing.T) {
	for text, want := range map[string]string{
		"not reachable; to see its console: qm terminal 200": "not reachable",
		"VM 200 is paused: io-error (qm resume 200)":         "VM 200 is paused: io-error",
		"start a on pve1: qm start 200: no KVM":              "start a on pve1: qm start 200: no KVM",
	} {
		expect.Equal(t, "headline", headline(remediation.Text{Words: text}), want)
	}
}
