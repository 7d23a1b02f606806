package vm

import (
	"context"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// allowSnippets lets a storage hold snippets. Proxmox's installer gives no storage that content.
func (s *site) allowSnippets(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	if err := s.checkHostReady(); err != nil {
		return nil, err
	}
	storage := req.GetStep().GetStorage()
	changed := false
	err := s.driver.AllowContent(ctx, &driverv1.AllowContentRequest{Storage: storage, Content: "snippets"}, func(event *homelabv1.Event) {
		changed = changed || event.GetCall().GetMutating()
		e(event)
	})
	if err != nil {
		return nil, err
	}
	return step.Done(changed, "storage %s allows snippets", storage), nil
}
