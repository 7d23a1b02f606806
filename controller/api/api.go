// Package api implements the calls of hlctl, and writes the audit log. It checks and translates requests, and finds the Spec
// that each is about. It decides nothing. rpc.Rules says which role may make which call.
package api

import (
	"context"

	"github.com/homeiac/homelab/controller/authority"
	"github.com/homeiac/homelab/controller/backups"
	"github.com/homeiac/homelab/controller/choose"
	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/publish/homeassistant"
	"github.com/homeiac/homelab/controller/publish/notify"
	"github.com/homeiac/homelab/controller/publish/portal"
	"github.com/homeiac/homelab/controller/reconcile"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/status"
	"github.com/homeiac/homelab/controller/watch"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/ratelog"
)

// Service answers the calls of hlctl. The caller must set its exported fields before the first call.
type Service struct {
	unimplemented
	// Authority answers all calls about certificates, tokens and keys.
	*authority.Authority
	// Portal answers the calls about browser sessions.
	*portal.Portal

	// Name and Release are the controller's name and version.
	Name, Release string
	Credentials   *rpc.Credentials
	Fleet         *fleet.Fleet
	Planner       *request.Planner
	Reconciler    *reconcile.Reconciler
	Timing        *engine.Timing
	Chooser       *choose.Chooser
	Watcher       *watch.Watcher
	Backups       *backups.Backups
	Notifier      *notify.Notifier
	Heartbeat     *notify.Heartbeat        // nil without its URL
	MQTT          *homeassistant.Publisher // nil without a broker
	// Life ends when the controller shuts down. Go runs a function in the background until then.
	Life context.Context
	Go   func(func(life context.Context))

	refusals ratelog.Limiter
}

// unimplemented is required by gRPC's generated code. It is embedded one level deeper, so that the
// methods of Authority and Portal take precedence.
type unimplemented struct {
	controllerv1.UnimplementedControllerServiceServer
}

// Status returns the state of hosts, guests and clusters. If the call names a Spec, the other Specs are omitted.
func (s *Service) Status(ctx context.Context, req *controllerv1.StatusRequest) (*controllerv1.StatusResponse, error) {
	// Only the state of the hosts is frozen. An hlctl with another version could misread the guests and their backups.
	if req.GetLooks() || req.GetListArchives() {
		if err := rpc.CheckCallerVersion(ctx); err != nil {
			return nil, err
		}
	}

	chosen, err := s.Fleet.ChooseSpec(ctx)
	if err != nil {
		return nil, err
	}
	if chosen.Temporary() {
		return s.Watcher.TemporaryStatus(ctx, chosen, rpc.DepthOf(req))
	}

	resp, err := s.readStatus(ctx, req)
	if err != nil || rpc.SpecOf(ctx) == "" {
		return resp, err
	}

	resp = status.FilterBySpec(resp, chosen.Name)
	if resp == nil {
		return nil, errUnreadable
	}
	return resp, nil
}

func (s *Service) readStatus(ctx context.Context, req *controllerv1.StatusRequest) (*controllerv1.StatusResponse, error) {
	if req.GetListArchives() {
		return s.Watcher.FullStatus(ctx)
	}

	resp, err := s.Watcher.Status(ctx, rpc.DepthOf(req))
	if err == nil && s.Watcher.RefreshArchivesAfterLoss(ctx) {
		return s.Watcher.Status(ctx, rpc.DepthOf(req))
	}
	return resp, err
}

var errUnreadable = errdefs.Errorf(errdefs.ErrUnsupported, "this controller cannot read the stored Spec; %v",
	remediation.Apply.To("to store it again", "-f", "FILE"))

// Version returns the controller's version. hlctl calls it before anything else.
func (s *Service) Version(ctx context.Context, req *controllerv1.VersionRequest) (*controllerv1.VersionResponse, error) {
	s.RecordCaller(ctx)
	resp := &controllerv1.VersionResponse{Version: s.Release, Name: s.Name}
	if list := s.Credentials.Revocations(); list.Number() > req.GetRevocations() {
		resp.Revocations = list.PEM()
	}
	return resp, nil
}
