package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homeiac/homelab/agent/guest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/workload"
)

// longestPage bounds a page of 500 objects, in bytes.
const longestPage = 64 << 20

// ReadWorkloads says what outages would cost, and how far workloads are after earlier ones.
func (s *Steps) ReadWorkloads(ctx context.Context, req *agentv1.ReadWorkloadsRequest) (*agentv1.ReadWorkloadsResponse, error) {
	sh, err := s.Guests.Open(ctx, req.GetThrough())
	if err != nil {
		return nil, err
	}
	defer sh.Close()
	read := readCluster
	if len(req.GetOutages()) == 0 {
		read = readPods
	}
	c, err := read(ctx, sh, req.GetMoved())
	if err != nil {
		return nil, err
	}
	resp := &agentv1.ReadWorkloadsResponse{States: c.States(req.GetMoved())}
	for _, o := range req.GetOutages() {
		resp.Impacts = append(resp.Impacts, c.Impact(o))
	}
	return resp, nil
}

// readCluster is readPods with the budgets and the volumes, which decide whether a pod can leave its Node.
func readCluster(ctx context.Context, sh *guest.Shell, moved []*homelabv1.Workload) (*workload.Cluster, error) {
	var c *workload.Cluster
	var budgets []workload.Budget
	var volumes []workload.Volume
	var g errgroup.Group
	g.Go(func() (err error) {
		c, err = readPods(ctx, sh, moved)
		return err
	})
	g.Go(func() (err error) {
		budgets, err = list[workload.Budget](ctx, sh, k3s.AllBudgets)
		if err != nil {
			return err
		}
		volumes, err = list[workload.Volume](ctx, sh, k3s.AllVolumes)
		return err
	})
	if err := g.Wait(); err != nil {
		return nil, err
	}
	c.Budgets = budgets
	c.Volumes = volumes
	return c, nil
}

// readPods reads all that says whether the moved workloads are back.
func readPods(ctx context.Context, sh *guest.Shell, moved []*homelabv1.Workload) (c *workload.Cluster, err error) {
	c = &workload.Cluster{Now: time.Now(), Owners: map[workload.ID]workload.Owner{}}
	if c.Nodes, err = list[workload.Node](ctx, sh, k3s.AllNodes); err != nil {
		return nil, err
	}
	if c.Pods, err = list[*workload.Pod](ctx, sh, k3s.AllPods); err != nil {
		return nil, err
	}
	c.Pods = slices.DeleteFunc(c.Pods, func(p *workload.Pod) bool { return p == nil }) // a guest's output must not crash the agent
	for _, id := range c.LackingPods(moved) {
		if c.Owners[id], err = readOwner(ctx, sh, id); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// list reads all pages of a collection.
func list[T any](ctx context.Context, sh *guest.Shell, c k3s.Collection) (all []T, err error) {
	next := ""
	for {
		res, err := sh.RunLong(ctx, k3s.PageScript(c, next), longestPage)
		if err != nil {
			return nil, err
		}
		if res.Exit != 0 {
			return nil, errNoAnswer(res.Check("get " + string(c)))
		}
		var items []T
		items, next, err = k3s.ParsePage[T](res.Stdout)
		if err != nil {
			return nil, errNoAnswer(err)
		}
		all = append(all, items...)
		if next == "" {
			return all, nil
		}
	}
}

// readOwner returns a workload's own object, which is empty if it does not exist. One that kubectl cannot get must not hide the
// other workloads: its conversion webhook may be among the evicted pods.
func readOwner(ctx context.Context, sh *guest.Shell, id workload.ID) (owner workload.Owner, err error) {
	res, err := sh.Run(ctx, k3s.OwnerScript(id.Group, id.Kind, id.Namespace, id.Name), nil)
	switch {
	case err != nil:
		return owner, err
	case res.Exit != 0 && !k3s.UnknownKind(res.Stderr):
		return workload.Owner{Unreadable: res.Check("kubectl get").Error()}, nil
	case len(bytes.TrimSpace(res.Stdout)) == 0:
		return owner, nil
	}
	err = json.Unmarshal(res.Stdout, &owner)
	if _, otherMeaning := errors.AsType[*json.UnmarshalTypeError](err); otherMeaning {
		return workload.Owner{}, nil // an operator may use the same keys for other things
	}
	return owner, err
}

func errNoAnswer(err error) error {
	return errdefs.Errorf(errdefs.ErrUnavailable, "the k3s API does not answer: %w", err)
}
