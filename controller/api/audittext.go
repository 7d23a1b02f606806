package api

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/homeiac/homelab/controller/specs"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/text/human"
)

// errorText returns the text of an error for the audit log. It only counts the faults of a Spec, because they quote
// the Spec, which can hold secrets.
func errorText(err error) string {
	if f, ok := errors.AsType[*specs.FaultsError](err); ok {
		return fmt.Sprintf("%d errors in the Spec", len(f.Faults))
	}
	return err.Error()
}

// methodName returns the audit log's name of a call: apply.
func methodName(method string) string { return strings.ToLower(path.Base(method)) }

// describeRequest returns a request in words, and the objects that it names. Of a Spec it gives only the file name,
// and of a command only the program.
func describeRequest(request any) (what string, on []string) {
	switch req := request.(type) {
	case *controllerv1.ApplyRequest:
		what, on = operationText(req)
		if len(req.GetDestroy()) > 0 {
			what += ", destroying " + truncateNames(req.GetDestroy())
		}
		if len(req.GetTakeOver()) > 0 {
			what += ", taking over k3s in " + truncateNames(req.GetTakeOver())
		}
		return truncateText(what, maxAuditText), on
	case *controllerv1.InspectK3SRequest:
		return truncateText(fmt.Sprint("k3s in the VMs ", req.GetVmids()), maxAuditText), auditTargets("host", req.GetHost())
	case *controllerv1.StopGoalRequest:
		return "goal " + truncateName(req.GetGoalId()), nil
	case *controllerv1.ExecRequest:
		return truncateName(rpc.ProgramName(req.GetArgv())), auditTargets("guest", req.GetGuest())
	case *controllerv1.PauseRequest:
		return truncateText(req.GetReason(), maxAuditText), nil
	case *controllerv1.ResumeRequest:
		if req.GetGuest() == "" {
			return "all changes", nil
		}
		return "guest " + truncateName(req.GetGuest()), auditTargets("guest", req.GetGuest())
	case *controllerv1.RevokeCertificateRequest:
		return "certificates " + truncateName(cmp.Or(req.GetHolder(), req.GetSerial())), subjectTargets(req.GetHolder())
	case *controllerv1.CreateTokenRequest:
		who := cmp.Or(req.GetRole(), pki.RoleAgent) + "@" + req.GetName()
		what = "token for " + truncateName(who)
		if req.GetReplace() {
			what += ", which replaces its certificate"
		}
		return what, subjectTargets(who)
	case *controllerv1.RevokeTokenRequest:
		return "token " + truncateName(req.GetId()), nil
	case *controllerv1.CreateSessionRequest:
		return "web pages for " + truncateName(req.GetRole()+"@"+req.GetName()), nil
	case *controllerv1.RevokeSessionRequest:
		return "session " + truncateName(req.GetId()), nil
	case *controllerv1.OfferRootRequest:
		return "a new root", nil
	case *controllerv1.AddRootRequest:
		return "root " + truncateName(req.GetSha256()), nil
	case *controllerv1.DropRootsRequest:
		what = "no root but " + truncateName(req.GetSha256())
		if req.GetForce() {
			what += ", even if others are still needed"
		}
		return what, nil
	case *controllerv1.DeleteSnapshotsRequest:
		var names []string
		for _, snap := range req.GetSnapshots() {
			names = append(names, snap.GetName())
		}
		return truncateText("snapshots "+truncateNames(names), maxAuditText), auditTargets("snapshot", names...)
	case *controllerv1.GetSpecRequest:
		return "the Spec", nil
	case *controllerv1.CreateBackupRequest:
		return "a new backup", nil
	case *controllerv1.GetBackupRequest:
		return "backup " + truncateText(req.GetName(), maxAuditText), nil
	case *controllerv1.TestNotificationsRequest:
		return "a test message", nil
	case *controllerv1.RotateGossipRequest:
		return "the gossip key", nil
	}
	return "", nil
}

// subjectTargets returns the subject of a certificate as a target of an audit entry.
func subjectTargets(who string) []string {
	role, name, _ := strings.Cut(who, "@")
	if role == pki.RoleAgent {
		return auditTargets("host", name)
	}
	return auditTargets(truncateName(role), name)
}

func operationText(req *controllerv1.ApplyRequest) (what string, on []string) {
	op := req.GetOperation()
	if op.GetKind() == controllerv1.OperationKind_OPERATION_KIND_UNSPECIFIED {
		what = "apply"
		if req.GetSpecName() != "" {
			what += " " + truncateName(path.Base(req.GetSpecName()))
		}
		if req.GetPrune() {
			what += " --prune"
		}
		return what, nil
	}
	if isMaintenance(op) {
		return maintenanceText(req), nil
	}

	what = strings.ReplaceAll(human.Word(op.GetKind(), "OPERATION_KIND_"), "-", " ")
	if op.GetAll() {
		what += " all guests"
	}
	if op.GetGuest() != "" {
		what += " guest " + truncateName(op.GetGuest())
		on = append(on, auditTargets("guest", op.GetGuest())...)
	}
	if op.GetSnapshot() != "" {
		what += " " + truncateName(op.GetSnapshot())
	}
	for _, vmid := range op.GetVmids() {
		what += fmt.Sprintf(" VMID %d", vmid)
	}
	if op.GetVmid() != 0 {
		what += fmt.Sprintf(" VMID %d", op.GetVmid())
	}
	if op.GetHost() != "" {
		what += " on host " + truncateName(op.GetHost())
		on = append(on, auditTargets("host", op.GetHost())...)
	}
	if len(op.GetImages()) > 0 {
		what += " " + truncateNames(op.GetImages())
		on = append(on, auditTargets("image", op.GetImages()...)...)
	}
	if len(op.GetNames()) > 0 {
		what += " " + truncateNames(op.GetNames())
	}
	if op.GetAccept() {
		what += ", accept"
	}
	if op.GetFiles() != nil {
		what += " " + truncateNames(op.GetFiles().GetTargets())
	}
	if op.GetFiles().GetUndo() {
		what += ", undo"
	}
	if op.GetNewest() {
		what += ", the newest"
	}
	return what, on
}

// auditTargets prefixes each name with its kind: guest k3s-1.
func auditTargets(of string, names ...string) []string {
	var list []string
	for _, name := range names[:min(len(names), maxAuditWord)] {
		if name != "" {
			list = append(list, of+" "+truncateName(name))
		}
	}
	return list
}

// truncateName shortens a caller's value that is longer than any valid name.
func truncateName(s string) string { return truncateText(s, maxAuditWord) }

func truncateNames(list []string) string {
	var short []string
	for _, s := range list[:min(len(list), maxAuditWord)] {
		short = append(short, truncateName(s))
	}
	return strings.Join(short, ", ")
}

// truncateText shortens a text to n bytes, without splitting a character.
func truncateText(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n], "") + "…"
}
