package spec

import (
	"strings"
	"testing"
)

func TestNodeNeedsTimeForShutdown(t *testing.T) {
	for guest, warns := range map[string]bool{
		"k3s: {role: agent}, startup: {down: 59}": true,
		"k3s: {role: agent}, startup: {down: 60}": false,
		"k3s: {role: agent}, startup: {order: 1}": false,
		"startup: {down: 10}":                     false,
	} {
		text := strings.Replace(oneServer, "k3s: {role: agent}", guest, 1) + "k3s: {version: v1.35.0+k3s1}\n"
		if got := mustParse(t, []byte(text)).Warnings.String(); strings.Contains(got, "its pods may need 50 s to terminate; set down to 60 or more") != warns {
			t.Errorf("%s: warnings = %q, want one about the shutdown: %v", guest, got, warns)
		}
	}
}
