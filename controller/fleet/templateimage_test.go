package fleet

import (
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

func TestTheCopyOfATemplateTellsItsBuildAfterTheRecordsAreLost(t *testing.T) {
	holding := func(sha256, url string) (h HostState) {
		h.Observation = &homelabv1.Observation{Images: []*homelabv1.ImageCopy{{Name: "golden", Sha256: sha256, Url: url}}}
		return h
	}
	sp := &spec.Spec{
		Hosts:  map[string]*spec.Host{"pve1": {}, "pve2": {}},
		Images: map[string]*spec.Image{"golden": {Name: "golden", Template: 9000, Host: "pve2"}},
	}
	w := State{Hosts: map[string]HostState{"pve1": holding("aa", "template:9000/other"), "pve2": holding("bb", "template:9000/b1")}}
	var f Fleet
	f.Now = time.Now
	f.recoverImages(sp, &w)
	if got := w.Images["golden"]; got.SHA256 != "bb" || got.Build != "b1" {
		t.Errorf("recovered %+v", got)
	}
}
