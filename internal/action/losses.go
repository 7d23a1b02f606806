package action

import (
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/loss"
)

// Losses describes each thing that a step itself destroys. The step save carries the same list only to
// check it.
func Losses(s *homelabv1.Step) []string {
	if !s.GetDestroys() {
		return nil
	}
	return loss.Lines(s.GetLoss())
}
