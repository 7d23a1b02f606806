package specs

import (
	"testing"

	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/spec"
)

func TestADestroyedDefaultOfAnEarlierReleaseGivesWay(t *testing.T) {
	t.Parallel()
	home := &Spec{Name: "home", Complete: &spec.Spec{}}
	trial := &Spec{Name: "trial", Complete: &spec.Spec{}, Spec: store.Spec{ID: "trial", Destroyed: true}}
	if set := NewSet([]*Spec{home, trial}, store.Default{ID: "trial"}); set.Default != home || set.RefuseMovedDefault("admin@me") != nil {
		t.Errorf("beside a live Spec, the default is %s", set.Default.Name)
	}
	if set := NewSet([]*Spec{trial}, store.Default{ID: "trial"}); set.Default != trial {
		t.Error("the only Spec is not the default")
	}
}
