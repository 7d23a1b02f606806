package store

import (
	"context"

	"github.com/homeiac/homelab/controller/records"
)

// ImageTable holds the file that each image name of a Spec resolves to.
type ImageTable struct{ db *db }

// All returns the images, by name.
func (t ImageTable) All(ctx context.Context, id SpecID) (map[string]records.Image, error) {
	return t.db.mapJSON[records.Image](ctx, id.prefix("images"))
}

// Put stores the file that an image name resolves to from now on.
func (t ImageTable) Put(ctx context.Context, lock *Lock, id SpecID, i records.Image) error {
	return t.db.putJSON(ctx, lock, id.prefix("images")+i.Name, i)
}
