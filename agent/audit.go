package agent

import (
	"context"
	"log/slog"
	"path"
	"strings"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// accessRules returns the access rules: controllers may call the agent, and other agents may pull files.
func accessRules() rpc.Allow {
	return rpc.AllowOf(agentv1.AgentService_ServiceDesc.ServiceName, agentv1.PeerService_ServiceDesc.ServiceName)
}

// newAuditor returns an auditor that logs the caller and the result of each call that changes the host
// or reveals a secret. The permanent record is the controller's audit log.
func newAuditor(log *slog.Logger) *rpc.Auditor {
	return &rpc.Auditor{Begin: func(ctx context.Context, call rpc.Call) (func(rpc.Outcome), error) {
		facts := append([]any{"who", call.Caller.String(), "method", strings.ToLower(path.Base(call.Method))}, auditFields(call.Request)...)
		log.InfoContext(ctx, "audit", append(facts, "result", "running")...)
		return func(o rpc.Outcome) {
			level := slog.LevelInfo
			text := ""
			if o.Err != nil {
				level = slog.LevelWarn
				text = o.Err.Error()
			}
			log.Log(ctx, level, "audit", append(facts, "result", rpc.KindName(o.Err), "text", text)...)
		}, nil
	}}
}

// auditFields returns the fields of a request that are safe to log. They never include a script,
// arguments, input or a secret.
func auditFields(request any) []any {
	switch req := request.(type) {
	case *agentv1.RunRequest:
		return []any{"step", req.GetStep().GetId(), "guest", req.GetStep().GetGuest(), "run", req.GetFence().GetRun(), "epoch", req.GetFence().GetEpoch()}
	case *agentv1.ExecRequest:
		return []any{"guest", req.GetWant().GetIdentity().GetGuest(), "program", rpc.ProgramName(req.GetArgv())}
	case *agentv1.KeepBackupRequest:
		return []any{"backup", req.GetFile().GetName()}
	case *agentv1.BackUpGuestRequest:
		return []any{"guest", req.GetIdentity().GetGuest(), "storage", req.GetStorage()}
	case *agentv1.CopyFilesRequest:
		return []any{"guest", req.GetWant().GetIdentity().GetGuest(), "archive", req.GetFiles().GetArchive()}
	case *agentv1.PutSnapshotRequest:
		return []any{"snapshot", req.GetSnapshot().GetName()}
	case *agentv1.DeleteSnapshotRequest:
		return []any{"snapshot", req.GetName()}
	case *agentv1.CredentialsRequest:
		return []any{"guest", req.GetWant().GetIdentity().GetGuest(), "kind", req.GetKind().String()}
	}
	return nil
}
