package k3s

import (
	"fmt"
	"time"
)

// FieldManager is the name under which the API server records our changes of a Node. It forgets the manager of
// a cordon when the cordon ends, whoever ends it. An annotation would stay, and claim the next cordon too.
const FieldManager = "homelab"

// CordonScript prevents new pods on a Node. A cordon that is there already keeps its manager.
func CordonScript(node string) string {
	return kubectl + "timeout -k 1 10 k3s kubectl patch node " + quote(node) + " --type=merge --field-manager=" + FieldManager +
		` -p '{"spec":{"unschedulable":true}}'` + "\n"
}

// managedFields say who set which field of a Node.
type managedFields []struct {
	Manager string `json:"manager"`
	Fields  struct {
		Spec struct {
			Unschedulable *struct{} `json:"f:unschedulable"`
		} `json:"f:spec"`
	} `json:"fieldsV1"`
}

// cordonedBy is the manager of the cordon; empty for none. Of several, it is one that is not ours.
func (m managedFields) cordonedBy() (manager string) {
	for _, entry := range m {
		if entry.Fields.Spec.Unschedulable != nil && (manager == "" || manager == FieldManager) {
			manager = entry.Manager
		}
	}
	return manager
}

// UncordonScript lets new pods onto a Node again.
func UncordonScript(node string) string {
	return kubectl + "timeout -k 1 10 k3s kubectl uncordon " + quote(node) + "\n"
}

// DrainScript moves the pods away from a Node, as far as possible within the deadline. A Node whose
// kubelet is dead never reports that its pods have ended.
func DrainScript(node string, deadline time.Duration) string {
	seconds := max(1, int(deadline/time.Second))
	return kubectl + fmt.Sprintf("timeout -k 1 %d k3s kubectl drain %s --ignore-daemonsets --delete-emptydir-data --force --timeout=%ds\n",
		seconds+5, quote(node), seconds)
}

// DrainRefusal tells a person that the pods of a guest's Node stay, and so does the guest. why is what kept them.
func DrainRefusal(guest, why string) string {
	return fmt.Sprintf("its Node is Ready and still has pods, so %s keeps its disk and its place in the cluster: %s\n"+
		"to wait longer, raise timeouts.drain in the Spec\n"+
		"to go on, and lose what only this Node has, add to the hlctl command: --ignore-budgets %[1]s", guest, why)
}
