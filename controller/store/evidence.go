package store

import (
	"context"
	"encoding/json"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

const (
	evidencePrefix = "evidence/"
	// keepEvidence is how many failed steps keep their evidence.
	keepEvidence = 30
)

func evidenceKey(e *homelabv1.Event) string {
	return fmt.Sprintf("%s%012d/%s", evidencePrefix, e.GetRun(), e.GetStep())
}

// PutEvidence stores the evidence of a failed step apart from its events, and drops the oldest. No backup has it.
func (t EventTable) PutEvidence(ctx context.Context, failed *homelabv1.Event, evidence []*homelabv1.Evidence) error {
	data, err := json.Marshal(evidence)
	if err != nil {
		return err
	}
	stored, _, err := t.db.list(ctx, evidencePrefix, clientv3.WithKeysOnly())
	if err != nil {
		return err
	}

	ops := []clientv3.Op{t.db.put(evidenceKey(failed), data)}
	for _, old := range stored[:max(0, len(stored)+1-keepEvidence)] {
		ops = append(ops, t.db.delete(old.key))
	}
	return t.db.commitLocked(ctx, nil, "write evidence", ops...)
}

// Evidence returns that of a failed step, if it is still stored.
func (t EventTable) Evidence(ctx context.Context, failed *homelabv1.Event) ([]*homelabv1.Evidence, error) {
	return t.db.getOrZero[[]*homelabv1.Evidence](ctx, evidenceKey(failed))
}
