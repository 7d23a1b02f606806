package store

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/homeiac/homelab/controller/plan/records"
)

// ImageTable holds the file that each image name resolves to.
type ImageTable struct{ db *db }

// All are all remembered images by name.
func (t ImageTable) All(ctx context.Context) (map[string]records.Image, error) {
	return mapJSON[records.Image](ctx, t.db, "images/")
}

// Put remembers what an image's name stands for from now on.
func (t ImageTable) Put(ctx context.Context, lock *Lock, i records.Image) error {
	data, err := json.Marshal(i)
	if err != nil {
		return fmt.Errorf("store: image %s: %w", i.Name, err)
	}
	return t.db.putHeld(ctx, lock, "images/"+i.Name, data)
}
