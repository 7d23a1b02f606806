package agent

import (
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// BackUpGuest has Proxmox back up a guest's VM, and streams the progress.
func (s *Service) BackUpGuest(req *agentv1.BackUpGuestRequest, stream agentv1.AgentService_BackUpGuestServer) error {
	if err := checkFields(req); err != nil {
		return err
	}

	report := func(e *homelabv1.Event) {
		if e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS {
			_ = stream.Send(&agentv1.BackUpGuestResponse{Event: e}) // without a caller, the context ends
		}
	}
	backUp := &driverv1.BackUpRequest{Identity: req.GetIdentity(), Storage: req.GetStorage(), Job: req.GetJob(), NotesTemplate: req.GetNotesTemplate()}
	_, err := s.driver.BackUp(stream.Context(), backUp, report)
	return err
}
