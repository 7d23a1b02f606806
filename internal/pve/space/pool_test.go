package space

import (
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// The figures are those of a real pool after its lvextend.
func TestPoolThatStaysReadOnlyNeedsRepair(t *testing.T) {
	for _, readOnly := range []bool{true, false} {
		lack := ShortageOf(&homelabv1.ThinPool{Name: "pve/data", MetadataPercent: 98.58, MetadataBytes: 16 << 20, ThresholdPercent: 100, ReadOnly: readOnly})
		if strings.Contains(lack.Why, "lvconvert --repair pve/data") != readOnly {
			t.Errorf("Why = %q, want a repair advised: %t", lack.Why, readOnly)
		}
		if lack.StopsWrites != readOnly {
			t.Errorf("StopsWrites = %v, want %v", lack.StopsWrites, readOnly)
		}
	}
}
