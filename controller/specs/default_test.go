package specs

import (
	"testing"

	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/spec"
)

func TestDestroyedDefaultOfEarlierReleaseYields(t *testing.T) {
	t.Parallel()
	home := &Spec{Name: "home", Complete: &spec.Spec{}}
	trial := &Spec{Name: "trial", Complete: &spec.Spec{}, ID: "trial", Destroyed: true}

	both := NewSet([]*Spec{home, trial}, store.Default{ID: "trial"})
	if both.Default != home {
		t.Errorf("Default = %s, want home", both.Default.Name)
	}
	if err := both.CheckDefaultUnchanged("admin@me"); err != nil {
		t.Errorf("CheckDefaultUnchanged = %v, want nil", err)
	}

	if set := NewSet([]*Spec{trial}, store.Default{ID: "trial"}); set.Default != trial {
		t.Error("the only Spec is not the default")
	}
}
