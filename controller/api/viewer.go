package api

import (
	"context"
	"strings"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/request"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/spec"
)

// hideSecretChanges gives a viewer's Spec the secrets of its stored version, so that the plan confirms no guess. The request gets
// notes that say what is not compared.
func (s *Service) hideSecretChanges(ctx context.Context, req *request.Request) error {
	if !rpc.IsViewer(ctx) {
		return nil
	}
	mem, err := s.Fleet.ReadRecords(ctx, req.Spec)
	if err != nil {
		return err
	}

	sp, uncompared, ok := spec.ParseForViewer(req.Spec.File, req.Text, mem.Specs.Own.Text)
	if !ok {
		return errdefs.Errorf(errdefs.ErrDenied, "only an admin can plan %s, because it is not valid with the secrets of the applied Spec", req.Spec.File)
	}
	req.Spec = sp
	req.Notes = describeUncompared(uncompared)
	return nil
}

// describeUncompared returns notes of one line each, because a viewer gets no further lines.
func describeUncompared(all []spec.Uncompared) (notes []*homelabv1.Note) {
	inform := func(text string, names []string) {
		if len(names) > 0 {
			notes = append(notes, blocker.Info(text+strings.Join(names, ", ")).Note("", ""))
		}
	}

	var names []string
	for _, u := range all {
		names = append(names, u.Name)
		inform(u.Name+" gains these objects: ", u.Added)
		inform(u.Name+" loses these objects: ", u.Removed)
	}
	inform("a viewer's plan does not compare these values, which may hold secrets: ", names)
	return notes
}
