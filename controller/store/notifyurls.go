package store

import (
	"context"
	"time"
)

const notifyURLsPrefix = "notify-urls/"

// NotifyURL is a URL that was stored with hlctl notify add.
type NotifyURL struct {
	// URL is a secret.
	URL string `json:"url"`
	// By is the caller that added the URL.
	By    string    `json:"by"`
	Added time.Time `json:"added"`
}

// NotifyURLTable holds the stored notification URLs, by the id that package notify gives each.
type NotifyURLTable struct{ db *db }

// All returns the URLs by id.
func (t NotifyURLTable) All(ctx context.Context) (map[string]NotifyURL, error) {
	return t.db.mapJSON[NotifyURL](ctx, notifyURLsPrefix)
}

// Put stores a URL.
func (t NotifyURLTable) Put(ctx context.Context, id string, u NotifyURL) error {
	return t.db.putJSON(ctx, nil, notifyURLsPrefix+id, u)
}

// Delete removes a URL, if it is stored.
func (t NotifyURLTable) Delete(ctx context.Context, id string) error {
	return t.db.deleteKeys(ctx, nil, "remove a notification URL", notifyURLsPrefix+id)
}
