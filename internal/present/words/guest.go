package words

import (
	"fmt"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/healthtext"
	"github.com/homeiac/homelab/internal/text/human"
)

// Outdated explains the flag of that name in a guest's status.
const Outdated = "pending changes require recreating the VM"

// Health returns a guest's health in one word. A guest that somebody stopped is "stopped", not "unhealthy".
func Health(g *controllerv1.GuestStatus) string {
	switch {
	case g.GetMovingTo() != "" && g.GetPower() != homelabv1.Power_POWER_UNSPECIFIED:
		return "moving"
	case StoppedOnPurpose(g):
		return "stopped"
	case g.GetHealth() == controllerv1.Health_HEALTH_UNWELL:
		return "unhealthy"
	case g.GetHealth() == controllerv1.Health_HEALTH_UNSPECIFIED:
		return "unknown"
	}
	return human.Word(g.GetHealth(), "HEALTH_")
}

// StoppedOnPurpose reports whether somebody stopped a guest that the Spec wants to run.
func StoppedOnPurpose(g *controllerv1.GuestStatus) bool {
	return g.GetStoppedOnPurpose() && g.GetPower() == homelabv1.Power_POWER_STOPPED && g.GetHealth() == controllerv1.Health_HEALTH_UNWELL
}

// Policy explains what apply does when the guest is unhealthy.
func Policy(g *controllerv1.GuestStatus) string {
	last := "and recreates the VM if neither helps"
	if g.GetRole() == homelabv1.Role_ROLE_UNSPECIFIED {
		last = "but never recreates the VM"
	}

	switch g.GetPolicy() {
	case "report":
		return "report: apply does not repair this guest"
	case "repair":
		return "repair: apply tries a start, then a reset, " + last
	case "restart":
		return "restart: with one attempt per run, apply tries a start, then a reset, " + last
	}
	return g.GetPolicy()
}

// VM returns the VMID of a guest with the VM's origin, or "" if the guest has no VMID.
func VM(g *controllerv1.GuestStatus) string {
	switch {
	case g.GetVmid() == 0:
		return ""
	case g.GetAdopted():
		return fmt.Sprintf("%d, adopted", g.GetVmid())
	}
	return fmt.Sprintf("%d, generation %d", g.GetVmid(), g.GetGeneration())
}

// Node returns the name and the role of a guest's Node, or "" if the guest is not in the cluster.
func Node(g *controllerv1.GuestStatus) string {
	if g.GetNodeName() == "" {
		return ""
	}
	return g.GetNodeName() + ", " + human.Word(g.GetRole(), "ROLE_")
}

// History returns the text of an entry in a guest's history.
func History(e *controllerv1.WhyEntry) string {
	seen := healthtext.ParseObservation(e.GetText())
	if seen.Health == "unwell" {
		seen.Health = "unhealthy"
	}

	switch {
	case seen.IsPlannedStop():
		return seen.Reason
	case seen.Reason == "":
		return seen.StoredText()
	}
	return human.Join(", ", seen.Health, seen.Reason)
}
