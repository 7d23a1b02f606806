package engine

import (
	"context"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/redact"
)

// maxEvidence is how many failed steps of one run keep their evidence. Further ones usually have the same cause.
const maxEvidence = 10

// holdEvidence keeps the evidence of an attempt until its step ends. It masks the secrets of the Spec, which the agent cannot know.
func (j *journal) holdEvidence(e *homelabv1.Event, sp *spec.Spec) {
	_, secrets := sp.Shareable()
	for _, part := range e.GetEvidence() {
		part.Text = redact.Log(redact.Tail(part.GetText()), secrets...)
	}

	j.mu.Lock()
	defer j.mu.Unlock()
	j.evidence[e.GetStep()] = e.GetEvidence()
}

// storeEvidence stores the evidence of a step that has failed.
func (j *journal) storeEvidence(failed *homelabv1.Event) {
	j.mu.Lock()
	evidence := j.evidence[failed.GetStep()]
	delete(j.evidence, failed.GetStep())
	j.mu.Unlock()
	if len(evidence) == 0 || j.storedEvidence == maxEvidence {
		return
	}

	j.storedEvidence++
	if err := j.fleet.Store.Events.PutEvidence(context.Background(), failed, evidence); err != nil {
		j.fleet.Log.Warn("evidence not stored", "run", j.run, "step", failed.GetStep(), "error", err)
	}
}
