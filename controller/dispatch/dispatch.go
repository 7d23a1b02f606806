// Package dispatch turns the steps of a run into requests to agents, and stores their results.
//
// A plan names guests, hosts and actions. An agent needs more: addresses, sizes, the join token, the peers that have
// an image. The package resolves these right before a step is sent, because earlier steps change them. It stores
// what a second attempt must know before the first attempt, so that no attempt creates a second VM, cluster or disk.
// Package records has the rules for that. The caller decides when a step begins, and sends it.
package dispatch

import (
	"errors"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// Config describes the run whose steps are dispatched.
type Config struct {
	Fleet *fleet.Fleet
	Spec  *spec.Spec
	State fleet.State // as observed when the run began
	Plan  *homelabv1.Plan
	Lock  *store.Lock
	Fence *homelabv1.Fence
	// RequestID becomes the owner of the temporary stops and cordons.
	RequestID string
	// LaterStages are the stages of the same request that follow this run.
	LaterStages []plan.Stage
	// Emit receives the events of the steps that this package sends itself, such as the copy of a snapshot.
	Emit func(*homelabv1.Event)
	// Stopped is closed when the run must start nothing new. It may be nil.
	Stopped <-chan struct{}
	// A host that stops answering while it fetches k3s is asked again every Poll, until HostTimeout has passed.
	Poll, HostTimeout time.Duration
	// A failing workload gets at least PodMinWait. A wait for pods may last PodExtraWait longer while something is in progress.
	PodMinWait, PodExtraWait time.Duration
}

// Dispatcher builds the agent's request for each step of one run. Its exported fields take what the run learns
// about a step afterwards. The steps of different guests may use it concurrently.
type Dispatcher struct {
	Results   *Results
	Fetches   *Fetches
	Cordons   *Cordons
	Nodes     *Nodes
	Learners  *Learners
	Release   *Release
	Workloads *Workloads

	run         *run
	preflight   *preflight
	subjects    *subjects
	creator     *creator
	guests      *guestRecords
	macs        *macPool
	disks       *disks
	images      *images
	initializer *clusterInitializer
	joiner      *joiner
	updater     *updater
	tokens      *tokens
	delegates   *delegates
}

// ErrCancelled ends a wait when the run is cancelled.
var ErrCancelled = errors.New("the command was cancelled")

// New returns the dispatcher of a run.
func New(cfg Config) *Dispatcher {
	r := newRun(cfg)
	guests := newGuestRecords(r)
	progress := new(progress)
	macs := &macPool{run: r, guests: guests}
	images := newImages(r)
	cluster := &clusterRecord{run: r, record: cfg.State.Cluster}
	servers := &servers{run: r, guests: guests}
	tokens := &tokens{run: r, guests: guests, progress: progress, servers: servers}
	manifests := &manifests{run: r}
	fetches := &Fetches{run: r, images: images, transfers: newTransfers()}
	learners := &Learners{run: r, guests: guests, progress: progress, servers: servers}
	release := newRelease(r, guests, &releaseFiles{
		run: r, fetches: fetches, poll: cfg.Poll, timeout: cfg.HostTimeout, transfers: map[string]func() (*transfer, error){},
	})
	snapshots := &snapshots{run: r, guests: guests, cluster: cluster}

	workloads := &Workloads{
		run: r, servers: servers, outages: plan.Outages(cfg.Plan), laterStages: cfg.LaterStages,
		minWait: cfg.PodMinWait, extraWait: cfg.PodExtraWait, impacts: map[string]*homelabv1.Impact{},
	}
	workloads.usesOnlyServer.Store(r.state.HasTaint(r.sp, k3s.OnlyServerKey))

	return &Dispatcher{
		Results: &Results{
			run: r, guests: guests, progress: progress, cluster: cluster, servers: servers, manifests: manifests, fetches: fetches,
			snapshots: snapshots, release: release,
		},
		Release:   release,
		Fetches:   fetches,
		Cordons:   &Cordons{run: r, guests: guests},
		Nodes:     &Nodes{run: r, guests: guests, servers: servers},
		Learners:  learners,
		Workloads: workloads,

		run:         r,
		preflight:   &preflight{run: r, observed: cfg.Fleet.Now()},
		subjects:    &subjects{run: r, guests: guests},
		creator:     newCreator(r, guests, progress, images),
		guests:      guests,
		macs:        macs,
		disks:       &disks{run: r, guests: guests},
		images:      images,
		initializer: &clusterInitializer{run: r, guests: guests, progress: progress, cluster: cluster},
		joiner:      &joiner{run: r, guests: guests, cluster: cluster, tokens: tokens, servers: servers, learners: learners, manifests: manifests},
		updater:     &updater{run: r, guests: guests, progress: progress, cluster: cluster, tokens: tokens},
		tokens:      tokens,
		delegates:   &delegates{run: r, guests: guests, snapshots: snapshots},
	}
}

// stepAttempts is how often a step is sent after an answer that may be temporary. Steps are idempotent: an agent answers at once when a step is
// done already.
const stepAttempts = 4

// ShouldRetry reports whether a step is sent again after that many attempts. A fetch may take more attempts than
// other steps, because sources and peers come and go.
func (d *Dispatcher) ShouldRetry(s *homelabv1.Step, attempts int) bool {
	return attempts < stepAttempts || d.Fetches.isProgressing(s)
}
