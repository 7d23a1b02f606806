package k3s

import (
	"maps"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestImmutableSettingsAreReadOnlyFromAServer(t *testing.T) {
	for annotation, want := range map[string]map[string]string{
		`["server","--secrets-encryption","true","--service-cidr","10.9.0.0/16","--disable","traefik"]`: {
			"secrets-encryption": "true", "service-cidr": "10.9.0.0/16",
		},
		`["server"]`:                  {},
		`["agent","--node-name","w"]`: nil,
		"":                            nil,
	} {
		settings, ok := ImmutableSettingsOf(annotation)
		expect.Equal(t, annotation, ok, want != nil)
		expect.Equal(t, annotation, maps.Equal(Settings(settings), want), true)
	}
}
