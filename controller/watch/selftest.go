package watch

import (
	"context"

	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/controller/status"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/spec"
)

// TemporaryStatus is Status with only the Spec of hlctl selftest. It publishes nothing, so what the test breaks raises no alarm.
func (w *Watcher) TemporaryStatus(ctx context.Context, one *specs.Spec, depth rpc.Depth) (*controllerv1.StatusResponse, error) {
	set, err := w.fleet.Specs(ctx)
	if err != nil {
		return nil, err
	}
	began := w.fleet.Now()
	views, err := w.observeSpecs(ctx, []*specs.Spec{one}, depth)
	if err != nil {
		return nil, err
	}
	return w.buildStatus(ctx, set, views, began)
}

// selftestStatus returns the state of hlctl selftest. It is nil if none runs, and none has left its Spec.
func (w *Watcher) selftestStatus(ctx context.Context, set *specs.Set) (s *controllerv1.SelftestStatus, err error) {
	holder, held, err := w.fleet.Store.SelftestLock.Holder(ctx)
	switch left := set.ByName(spec.SelftestName); {
	case held:
		s = &controllerv1.SelftestStatus{By: holder.By, Since: status.Timestamp(holder.Since)}
	case left != nil:
		s = &controllerv1.SelftestStatus{Since: status.Timestamp(left.At)}
	}
	return s, err
}
