package shell

import (
	"context"
	"errors"
	"maps"

	"github.com/homeiac/homelab/lab/guest/tree"
)

// Unshare implements "unshare -m COMMAND". Only a tmpfs stays private to the command.
func Unshare(ctx context.Context, c *Call) int {
	if len(c.Argv) < 3 || c.Argv[1] != "-m" {
		return c.Refuse("these arguments")
	}
	c.sh.mu.Lock()
	own := &Shell{Tree: c.sh.Tree, tools: maps.Clone(c.sh.tools), programs: maps.Clone(c.sh.programs), unshared: true}
	c.sh.mu.Unlock()
	return own.Exec(ctx, c.Proc, c.Argv[2:])
}

// Cover mounts a tmpfs on a folder, which hides its files from this shell. Nothing can be written there.
func (s *Shell) Cover(folder string) error {
	if !s.unshared {
		return errors.New("a tmpfs is simulated only below unshare")
	}
	s.covered = folder
	return nil
}

func (s *Shell) viewOf(u User) *tree.View { return s.Tree.As(u.UID, u.GID).Covering(s.covered) }
