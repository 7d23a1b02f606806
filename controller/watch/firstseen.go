package watch

import (
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/present/problem"
)

// firstSeen remembers since when each problem is known. Many problems, such as a full storage, have no start that
// a host could report. It is not stored: the notifier has the start of each incident.
type firstSeen struct {
	mu    sync.Mutex
	times map[string]*timestamppb.Timestamp // by problem id; replaced and never changed, because responses share it
}

// update records the problems of a status, and sets its FirstSeen.
func (f *firstSeen) update(s *controllerv1.StatusResponse, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()

	s.FirstSeen = f.times
	next := map[string]*timestamppb.Timestamp{}
	for _, p := range problem.Of(s, now) {
		if p.Severity > problem.Info {
			id := string(p.ID())
			next[id] = f.times[id]
			if next[id] == nil {
				next[id] = timestamppb.New(now)
			}
		}
	}

	f.times = next
	s.FirstSeen = next
}
