package fleet

import (
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

func TestTemplateBuildIsRecoveredFromCopyAfterRecordsAreLost(t *testing.T) {
	withFile := func(sha256, url string) (h HostState) {
		h.Observation = &homelabv1.Observation{Images: []*homelabv1.ImageCopy{{Name: "golden", Sha256: sha256, Url: url}}}
		return h
	}
	sp := &spec.Spec{
		Hosts:  map[string]*spec.Host{"pve1": {}, "pve2": {}},
		Images: map[string]*spec.Image{"golden": {Name: "golden", Template: 9000, Host: "pve2"}},
	}
	w := State{Hosts: map[string]HostState{"pve1": withFile("aa", "template:9000/other"), "pve2": withFile("bb", "template:9000/b1")}}

	var f Fleet
	f.Now = time.Now
	f.recoverImages(sp, &w)
	got := w.Images["golden"]
	if got.SHA256 != "bb" {
		t.Errorf("SHA256 = %q, want bb", got.SHA256)
	}
	if got.Build != "b1" {
		t.Errorf("Build = %q, want b1", got.Build)
	}
}
