//go:build e2e

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/test/expect"
)

// A defragmentation frees an etcd that is full of history. One that is full of data needs a larger quota.
func TestAFullEtcdTakesWritesAgain(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 3})

	withQuota := func(bytes string) string {
		return l.hasty(l.spec, func(d doc) { at(d, "k3s", "config")["etcd-arg"] = []string{"quota-backend-bytes=" + bytes} })
	}
	mustTakeWrites := func(label string) {
		t.Helper()
		l.awaitHealthy(30*time.Second, names(3)...)
		l.inGuest("k3s-2", "k3s kubectl label node k3s-1 "+label+"=yes")
	}

	small := withQuota("4194304")
	l.mustApply(small, 0)

	l.fault("etcd-full", "k3s-1")
	a := l.apply(small)
	if got := a.steps(); len(got) > 0 {
		t.Errorf("steps = %v, want none\n%v", got, a)
	}
	if got := strings.Count(a.told(), "hlctl k3s defrag"); got != 1 {
		t.Errorf("mentions of the defrag command = %v, want 1\n%v", got, a)
	}
	expect.Absent(t, a.told(), "quorum")
	l.mustDo(0, "k3s", "defrag")
	mustTakeWrites("defragmented")

	l.fault("etcd-full", "k3s-1", "data")
	l.mustDo(0, "guests", "stop", "k3s-3")
	l.mustDo(0, "guests", "start", "k3s-3")
	// While etcd is full, a start waits only for the boot.
	l.eventually("all members healthy", func() (bool, string) {
		members := l.members()
		return len(members) == 3 && !slices.ContainsFunc(members, func(m memberDoc) bool { return !m.Healthy }), fmt.Sprintf("%+v", members)
	})
	if a := l.byName("k3s", "defrag"); !strings.Contains(a.told(), "quota-backend-bytes=8388608 into k3s.config.etcd-arg") {
		t.Errorf("defrag should say how to raise the quota:\n%s", a)
	}

	l.fault("etcd-full", "k3s-1") // the defragmentation may have left a little room
	large := withQuota("67108864")
	l.mustApply(large, 0)
	mustTakeWrites("raised")
	l.mustChangeNothing(large)
}
