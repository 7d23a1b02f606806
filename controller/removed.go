package controller

import (
	"context"

	"github.com/homeiac/homelab/internal/spec"
)

// forgetRemoved forgets what was seen of removed hosts that the Spec does not name: no
// guest of ours is wanted there, and their VMIDs are not ours to keep free.
func (c *Controller) forgetRemoved(ctx context.Context, sp *spec.Spec) error {
	for name := range c.authority.Removed(ctx) {
		if sp != nil && sp.Hosts[name] != nil {
			continue
		}
		c.mu.Lock()
		_, stored := c.stored[name]
		delete(c.stored, name)
		c.mu.Unlock()
		if c.Observer.Forget(name) {
			c.Log.Info("host forgotten: it was removed, and the Spec does not name it", "host", name)
		}
		if !stored {
			continue
		}
		if err := c.Store.Hosts.Forget(ctx, name); err != nil {
			return err
		}
	}
	return nil
}
