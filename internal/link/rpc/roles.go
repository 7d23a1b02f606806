package rpc

import (
	"strings"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/link/pki"
)

// Rule is the access rule for one method.
type Rule struct {
	// Roles are the only roles that may call the method.
	Roles []string
	// Audited methods change something or reveal a secret. The audit log records who called them,
	// and the result.
	Audited bool
	// AnyVersion methods are frozen: they work between programs of any two versions. All other methods need the same version
	// on both sides. docs/developers/checklists.md lists the fields of theirs that must never change.
	AnyVersion bool
}

// frozen returns the rule for a method that an upgrade, a recovery or a certificate depends on.
func frozen(r Rule) Rule {
	r.AnyVersion = true
	return r
}

var (
	readers           = Rule{Roles: []string{pki.RoleAdmin, pki.RoleViewer}}
	adminReads        = Rule{Roles: []string{pki.RoleAdmin}}
	adminChanges      = Rule{Roles: []string{pki.RoleAdmin}, Audited: true}
	controllerReads   = Rule{Roles: []string{pki.RoleController}}
	controllerChanges = Rule{Roles: []string{pki.RoleController}, Audited: true}
	agentsOnly        = Rule{Roles: []string{pki.RoleAgent}}
)

// Rules has a rule for every method of the fleet's services. A method without a rule is denied to
// everyone, and fails a test. Viewers get no secrets and no data from inside a guest, such as
// command output or logs. Nor do they get the audit log, which contains other users' commands.
var Rules = map[string]Rule{
	controllerv1.ControllerService_Plan_FullMethodName:          readers,
	controllerv1.ControllerService_Status_FullMethodName:        frozen(readers),
	controllerv1.ControllerService_ListRuns_FullMethodName:      readers,
	controllerv1.ControllerService_FollowRun_FullMethodName:     readers,
	controllerv1.ControllerService_Version_FullMethodName:       frozen(readers),
	controllerv1.ControllerService_Why_FullMethodName:           readers,
	controllerv1.ControllerService_Orphans_FullMethodName:       readers,
	controllerv1.ControllerService_ListSnapshots_FullMethodName: readers,
	controllerv1.ControllerService_ListAudit_FullMethodName:     adminReads,
	controllerv1.ControllerService_Apply_FullMethodName:         adminChanges,
	controllerv1.ControllerService_StopGoal_FullMethodName:      adminChanges,
	controllerv1.ControllerService_Exec_FullMethodName:          adminChanges,
	controllerv1.ControllerService_InspectK3S_FullMethodName:    adminChanges,
	controllerv1.ControllerService_Kubeconfig_FullMethodName:    adminChanges,
	controllerv1.ControllerService_Pause_FullMethodName:         frozen(adminChanges),
	controllerv1.ControllerService_Resume_FullMethodName:        frozen(adminChanges),

	controllerv1.ControllerService_DescribeHost_FullMethodName: adminReads,
	agentv1.AgentService_DescribeHost_FullMethodName:           controllerReads,

	controllerv1.ControllerService_HoldSelftest_FullMethodName:    adminChanges,
	controllerv1.ControllerService_DeleteSnapshots_FullMethodName: adminChanges,
	agentv1.AgentService_DeleteSnapshot_FullMethodName:            controllerChanges,

	controllerv1.ControllerService_AddNotifyUrl_FullMethodName:    adminChanges,
	controllerv1.ControllerService_ListNotifyUrls_FullMethodName:  adminReads,
	controllerv1.ControllerService_RemoveNotifyUrl_FullMethodName: adminChanges,

	controllerv1.ControllerService_GetSpec_FullMethodName:      frozen(adminChanges),
	controllerv1.ControllerService_CreateBackup_FullMethodName: adminChanges,
	controllerv1.ControllerService_ListBackups_FullMethodName:  readers,
	controllerv1.ControllerService_GetBackup_FullMethodName:    adminChanges,

	controllerv1.ControllerService_RevokeCertificate_FullMethodName: frozen(adminChanges),
	controllerv1.ControllerService_CreateToken_FullMethodName:       adminChanges,
	controllerv1.ControllerService_ListTokens_FullMethodName:        adminReads,
	controllerv1.ControllerService_RevokeToken_FullMethodName:       adminChanges,
	controllerv1.ControllerService_CreateSession_FullMethodName:     adminChanges,
	controllerv1.ControllerService_ListSessions_FullMethodName:      adminReads,
	controllerv1.ControllerService_RevokeSession_FullMethodName:     adminChanges,
	controllerv1.ControllerService_RotateGossip_FullMethodName:      adminChanges,
	controllerv1.ControllerService_Trust_FullMethodName:             frozen(adminReads),
	controllerv1.ControllerService_OfferRoot_FullMethodName:         adminChanges,
	controllerv1.ControllerService_AddRoot_FullMethodName:           adminChanges,
	controllerv1.ControllerService_DropRoots_FullMethodName:         adminChanges,
	controllerv1.ControllerService_TestNotifications_FullMethodName: adminChanges,
	trustv1.TrustService_Present_FullMethodName:                     frozen(agentsOnly),

	agentv1.AgentService_Observe_FullMethodName:       frozen(controllerReads),
	agentv1.AgentService_Inspect_FullMethodName:       controllerReads,
	agentv1.AgentService_ReadWorkloads_FullMethodName: controllerReads,
	agentv1.AgentService_CheckCluster_FullMethodName:  controllerReads,
	agentv1.AgentService_MayLeave_FullMethodName:      controllerReads,
	agentv1.AgentService_ListArchives_FullMethodName:  controllerReads,
	agentv1.AgentService_Orphans_FullMethodName:       controllerReads,
	agentv1.AgentService_ListSnapshots_FullMethodName: controllerReads,
	agentv1.AgentService_Prepare_FullMethodName:       controllerReads,
	agentv1.AgentService_ResolveImage_FullMethodName:  controllerReads,
	agentv1.AgentService_Run_FullMethodName:           controllerChanges,
	agentv1.AgentService_Exec_FullMethodName:          controllerChanges,
	agentv1.AgentService_Credentials_FullMethodName:   controllerChanges,
	agentv1.AgentService_SetTrust_FullMethodName:      frozen(controllerChanges),
	agentv1.AgentService_Handover_FullMethodName:      frozen(controllerChanges),
	agentv1.PeerService_Pull_FullMethodName:           agentsOnly,

	agentv1.AgentService_ProbeAddresses_FullMethodName: controllerReads,
	agentv1.AgentService_ResolveChannel_FullMethodName: controllerReads,

	agentv1.AgentService_GetSnapshot_FullMethodName: controllerChanges,
	agentv1.AgentService_PutSnapshot_FullMethodName: controllerChanges,
	agentv1.AgentService_KeepBackup_FullMethodName:  controllerChanges,
	agentv1.AgentService_BackUpGuest_FullMethodName: controllerChanges,

	agentv1.AgentService_CheckRestore_FullMethodName: controllerReads,
	agentv1.AgentService_CopyFiles_FullMethodName:    controllerChanges,
	agentv1.AgentService_EndCopy_FullMethodName:      controllerChanges,

	agentv1.AgentService_CountFiles_FullMethodName: controllerReads,

	controllerv1.ControllerService_ListFiles_FullMethodName: adminReads,
	agentv1.AgentService_SearchFileLists_FullMethodName:     controllerReads,
	agentv1.AgentService_CompareFolder_FullMethodName:       controllerReads,
	agentv1.AgentService_PruneFileLists_FullMethodName:      controllerReads, // a list is only a cache

	agentv1.AgentService_ListBackups_FullMethodName: frozen(controllerReads),
	agentv1.AgentService_GetBackup_FullMethodName:   frozen(controllerReads),
}

// AllowOf returns the roles from Rules for the given services, which are named in full.
func AllowOf(services ...string) Allow {
	table := make(Allow)
	for _, service := range services {
		for method, rule := range Rules {
			if strings.HasPrefix(method, "/"+service+"/") {
				table[method] = rule.Roles
			}
		}
	}
	return table
}
