package k3s

import (
	"fmt"
	"net/http"
	"time"
)

// eviction is an Eviction of policy/v1.
type eviction struct {
	Meta    meta `json:"metadata"`
	Options struct {
		DryRun        []string `json:"dryRun"`
		Preconditions struct {
			UID string `json:"uid"`
		} `json:"preconditions"`
	} `json:"deleteOptions,omitzero"`
}

// evict begins the deletion of a pod, unless a budget or the precondition forbids it.
func (w *workloads) evict(e eviction, now time.Time) error {
	p, found := find(w.Pods, e.Meta.key())
	if !found {
		return errMissing
	}
	if err := w.checkBudgets(p); err != nil {
		return err
	}
	if uid := e.Options.Preconditions.UID; uid != "" && uid != p.Meta.UID {
		return apiFailure(http.StatusConflict, "Conflict", fmt.Sprintf("Operation cannot be fulfilled on Pod %q: the UID in the precondition (%s) does not match "+
			"the UID in record (%s). The object might have been deleted and then recreated", p.Meta.Name, uid, p.Meta.UID))
	}

	if len(e.Options.DryRun) > 0 {
		return nil
	}

	for _, d := range w.Deployments {
		if p.Meta.GenerateName == d.podPrefix() && w.isEndpoint(p) {
			d.annotate(annoEvictedInService, p.Meta.Name)
		}
	}
	p.terminate(now)
	return nil
}

// checkBudgets returns the API's refusal to evict a pod, or nil.
func (w *workloads) checkBudgets(p *pod) error {
	budgets := filter(w.Budgets, func(b *budget) bool { return b.covers(p) })
	if len(budgets) == 0 || p.Status.Phase != phaseRunning || p.isTerminating() {
		return nil
	}
	if len(budgets) > 1 {
		return apiFailure(http.StatusInternalServerError, "", "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.")
	}
	b := budgets[0]
	met := b.Status.Desired > 0 && b.Status.Healthy >= b.Status.Desired
	bypasses := !p.isReady() && (met || b.Spec.UnhealthyPolicy == "AlwaysAllow")
	if bypasses || b.Status.Allowed > 0 {
		return nil
	}
	return apiFailure(http.StatusTooManyRequests, "TooManyRequests", "Cannot evict pod as it would violate the pod's disruption budget.")
}
