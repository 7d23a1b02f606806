package guest

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"errors"
	"fmt"

	"github.com/homeiac/homelab/internal/sys/sh"
)

// Seed is what a cloud-init drive must contain. A nil field accepts any content.
type Seed struct {
	UserData    []byte
	NetworkData []byte
}

// ErrOutdatedSeed means that the VM's next start puts other data on its cloud-init drive.
var ErrOutdatedSeed = errors.New("the cloud-init drive changes at the next start")

//go:embed scripts/seed.sh
var seedScript string

// exitOutdatedSeed is the exit code of seedScript for ErrOutdatedSeed.
const exitOutdatedSeed = 3

// CopyInto copies the cloud-init drive onto the guest's system disk, so that the guest boots the same without the drive.
func (seed Seed) CopyInto(ctx context.Context, s *Shell) error {
	res, err := s.Run(ctx, sh.WithArgs(seedScript, digestOf(seed.UserData), digestOf(seed.NetworkData)), nil)
	switch {
	case err != nil:
		return err
	case res.Exit == exitOutdatedSeed:
		return ErrOutdatedSeed
	}
	return res.Check("copy the cloud-init drive into the guest")
}

func digestOf(data []byte) string {
	if data == nil {
		return ""
	}
	return fmt.Sprintf("%x", sha256.Sum256(data))
}
