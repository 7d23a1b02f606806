package space

import (
	"fmt"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

// PoolShortage says why a thin pool creates no volume, and which command helps. It is zero for a pool that does.
type PoolShortage struct {
	Why, Purpose, Command string
	// StopsWrites is true if the guests on the pool cannot write either.
	StopsWrites bool
}

// ShortageOf applies the rules of lvcreate to a pool, which may be nil.
func ShortageOf(p *homelabv1.ThinPool) PoolShortage {
	data := p.GetDataPercent()
	metadata := p.GetMetadataPercent()
	switch {
	case p == nil:
	case metadata >= MetadataLimit(p) && p.GetReadOnly():
		// The kernel may have set needs_check. Then it uses no added metadata before a repair (seen on Linux 6.12).
		why := fmt.Sprintf("%s; if extending it once does not help, it needs lvconvert --repair %s (docs/reference/troubleshooting.md)", MetadataUse(p), p.GetName())
		return PoolShortage{why, "to extend it", ExtendMetadataCommand(p), true}
	case metadata >= MetadataLimit(p), metadata > p.GetThresholdPercent():
		return PoolShortage{MetadataUse(p), "to extend it", ExtendMetadataCommand(p), p.GetReadOnly() || metadata >= 100}
	case p.GetReadOnly():
		return PoolShortage{"thin pool " + p.GetName() + " is read-only or has failed", "to see why", "journalctl -k -g thin", true}
	case data >= 100:
		return PoolShortage{"thin pool " + p.GetName() + " is full", "to extend it", "lvextend -l +10%LV " + p.GetName(), true}
	case data > p.GetThresholdPercent():
		why := fmt.Sprintf("thin pool %s is %.0f %% full, above LVM's thin_pool_autoextend_threshold of %.0f %%", p.GetName(), data, p.GetThresholdPercent())
		return PoolShortage{Why: why, Purpose: "to extend it", Command: "lvextend --use-policies " + p.GetName()}
	}
	return PoolShortage{}
}

// MetadataLimit returns the use of a pool's metadata, in percent, from which LVM creates no volume. It keeps 4 MiB free,
// and at most a quarter.
func MetadataLimit(p *homelabv1.ThinPool) float64 {
	return 100 - 100*(4<<20)/float64(max(p.GetMetadataBytes(), 16<<20))
}

// MetadataUse says how full a pool's metadata is.
func MetadataUse(p *homelabv1.ThinPool) string {
	return fmt.Sprintf("the metadata of thin pool %s is %.0f %% full", p.GetName(), p.GetMetadataPercent())
}

// ExtendMetadataCommand returns the command that doubles a pool's metadata.
func ExtendMetadataCommand(p *homelabv1.ThinPool) string {
	return fmt.Sprintf("lvextend --poolmetadatasize +%dM %s", max(p.GetMetadataBytes()>>20, 4), p.GetName())
}

// IsExhausted reports whether a storage has almost no free space. A percentage would not show that, because the size of a ZFS
// dataset shrinks as others grow.
func IsExhausted(s *homelabv1.Storage) bool {
	return fact.IsYes(s.GetSpaceKnown()) && s.GetTotalBytes() > 0 && s.GetFreeBytes() < 16<<20
}
