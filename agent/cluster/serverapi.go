package cluster

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/k3s/workload"
)

// serverCallTimeout bounds one call of a serverAPI, in case its connection hangs.
const serverCallTimeout = time.Minute

// serverAPI reaches Kubernetes through a server. A drain can outlast a connection, so it connects again after a failure.
type serverAPI struct {
	guests *guest.Finder
	server *homelabv1.GuestWant
	emit   step.Emit
	sh     *guest.Shell // nil while there is no connection
	reader *apiReader   // nil until the first read through sh
}

func (a *serverAPI) call(ctx context.Context, do func(context.Context, *guest.Shell) error) error {
	if a.sh == nil {
		sh, err := a.guests.Open(ctx, a.server)
		if err != nil {
			return err
		}
		a.sh = sh
	}
	ctx, cancel := context.WithTimeout(ctx, serverCallTimeout)
	defer cancel()
	err := do(ctx, a.sh)
	if err != nil {
		a.close()
	}
	return err
}

func (a *serverAPI) close() {
	if a.sh != nil {
		_ = a.sh.Close()
		a.sh = nil
		a.reader = nil
	}
}

func (a *serverAPI) node(ctx context.Context, ref *homelabv1.MemberRef) (node *k3s.Node, err error) {
	err = a.call(ctx, func(ctx context.Context, sh *guest.Shell) error {
		node, err = readK3sNode(ctx, sh, ref)
		return err
	})
	return node, err
}

func (a *serverAPI) read(ctx context.Context, moved []*homelabv1.Workload, away []string) (c *workload.Cluster, err error) {
	err = a.call(ctx, func(ctx context.Context, sh *guest.Shell) error {
		if a.reader == nil {
			a.reader = openAPIReader(ctx, sh)
		}
		c, err = readCluster(ctx, a.reader, moved, away)
		return err
	})
	return c, err
}

func (a *serverAPI) run(ctx context.Context, verb, name, script string) error {
	return a.call(ctx, func(ctx context.Context, sh *guest.Shell) error {
		return runOnNode(ctx, sh, a.emit, verb, name, script)
	})
}

// maxKubectls is how many kubectl commands one step runs at once. Each needs an SSH session, and memory in a small server.
const maxKubectls = 4

func (a *serverAPI) change(ctx context.Context, changes ...workload.Change) error {
	return a.call(ctx, func(ctx context.Context, sh *guest.Shell) error {
		var g errgroup.Group
		g.SetLimit(maxKubectls)
		for _, c := range changes {
			g.Go(func() error { return runOnNode(ctx, sh, a.emit, string(c.Verb), c.Name, c.Script) })
		}
		return g.Wait()
	})
}
