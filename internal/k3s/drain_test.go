package k3s

import (
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestNeedsNewContainers(t *testing.T) {
	for change, want := range map[string]bool{
		"k3s.version v1.34.0+k3s1 v1.34.3+k3s1":  false,
		"k3s.version v1.34.3+k3s1 v1.35.0+k3s1":  true,
		"k3s.version unknown v1.35.0+k3s1":       true,
		"k3s.token a b":                          false,
		"k3s.config.etcd-snapshot-retention 5 9": false,
		"k3s.config.disable+ a b":                false,
		"k3s.config.disable-kube-proxy a b":      true,
		"k3s.config.kubelet-arg a b":             true,
		"k3s.config.flag-of-a-newer-k3s a b":     true,
	} {
		words := strings.Fields(change)
		if got := NeedsNewContainers(&homelabv1.Change{Setting: words[0], From: words[1], To: words[2]}); got != want {
			t.Errorf("NeedsNewContainers(%s) = %t, want %t", change, got, want)
		}
	}
}
