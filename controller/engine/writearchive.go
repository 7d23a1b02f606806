package engine

import (
	"cmp"
	"context"
	"errors"
	"io"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
)

// backUp has Proxmox write an archive of a guest, with the options of the Spec's job.
func (r *run) backUp(ctx context.Context, s *homelabv1.Step) error {
	client, err := r.agentOf(s)
	if err != nil {
		return err
	}

	salt := r.fleet.JobSalt()
	notes := backupjob.ManualNotes(salt, backupjob.Tag(s.GetMoveTag()))
	if s.GetProtectsArchive() {
		notes = backupjob.JoinNotes(notes, backupjob.Protected)
	}

	stream, err := client.BackUpGuest(ctx, &agentv1.BackUpGuestRequest{
		Identity: r.fleet.Signer.Identity(r.guests[s.GetGuest()]), Storage: s.GetStorage(),
		Job: backupjob.ID(r.req.Spec.Name, salt), NotesTemplate: notes,
	})
	for err == nil {
		var resp *agentv1.BackUpGuestResponse
		if resp, err = stream.Recv(); resp.GetEvent() != nil {
			r.forwardStepEvent(s, resp.GetEvent())
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return cmp.Or(context.Cause(ctx), err)
}
