package store

import (
	"context"

	"github.com/homeiac/homelab/controller/plan/assess"
)

// HistoryTable holds since when each guest has shown its health signals.
type HistoryTable struct{ db *db }

// All returns the histories, by guest.
func (t HistoryTable) All(ctx context.Context) (map[string]assess.History, error) {
	return t.db.mapJSON[assess.History](ctx, "history/")
}

// Put stores the history of a guest, or removes it if h is empty.
func (t HistoryTable) Put(ctx context.Context, guest string, h assess.History) error {
	if len(h) == 0 {
		return t.db.deleteKeys(ctx, nil, "forget the history of "+guest, "history/"+guest)
	}
	return t.db.putJSON(ctx, nil, "history/"+guest, h)
}
