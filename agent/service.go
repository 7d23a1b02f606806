package agent

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/archive"
	"github.com/homeiac/homelab/agent/cluster"
	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/evidence"
	"github.com/homeiac/homelab/agent/filelist"
	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/health"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/image"
	"github.com/homeiac/homelab/agent/osupdate"
	"github.com/homeiac/homelab/agent/restore"
	"github.com/homeiac/homelab/agent/step"
	"github.com/homeiac/homelab/agent/vm"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
)

// Service implements the gRPC API that controllers call. It executes steps only while RunSteps runs.
type Service struct {
	agentv1.UnimplementedAgentServiceServer

	name, fleet, pauseFile string
	ports                  func() *homelabv1.Fact // reports whether the firewall lets other hosts reach the agent

	driver     driver.Full
	host       *host.Host
	files      image.Roots
	backups    backup.Folder
	images     *vm.Images
	guests     *guest.Finder
	cluster    *cluster.Steps
	restorer   *restore.Restorer
	fileLists  *filelist.Lists
	updater    *osupdate.Updater
	health     *health.Watcher
	evidence   *evidence.Collector
	handlers   map[homelabv1.Action]step.Handler
	inside     Guests // nil if the agent works inside guests itself
	wrapStep   func(step.Handler) step.Handler
	trust      *trust // nil in tests
	neighbours neighbours
	fence      *fence
	intents    *step.Intents
	running    *runningSteps
	now        func() time.Time
}

// NewService opens the agent's state (SSH key, fence and intents), and creates it at the first
// start.
func NewService(cfg Config, fleet string, d driver.Full, log *slog.Logger) (*Service, error) {
	if err := os.MkdirAll(cfg.State, 0o700); err != nil {
		return nil, err
	}
	keys, err := guest.OpenKeys(cfg.State, cfg.Name)
	if err != nil {
		return nil, err
	}
	fence, err := openFence(filepath.Join(cfg.State, fenceFile))
	if err != nil {
		return nil, err
	}
	intents, err := step.OpenIntents(filepath.Join(cfg.State, "intents"))
	if err != nil {
		return nil, err
	}

	s := &Service{
		name: cfg.Name, fleet: fleet, pauseFile: cfg.PauseFile, ports: cfg.PortsOpen, driver: d, host: host.New(cfg.Root),
		files: cfg.FileRoots, guests: &guest.Finder{Driver: d, Keys: keys, SSHPort: cfg.SSHPort},
		fence: fence, intents: intents, running: newRunningSteps(cfg.Name, log), now: newOffsetClock(cfg.Clock),
	}
	s.backups = backup.Folder(filepath.Join(cfg.State, "backups"))
	s.images = &vm.Images{Name: s.name, Driver: d, Host: s.host, Store: image.New(s.files), Releases: image.Releases(filepath.Join(cfg.State, "k3s")), Now: s.now}
	s.fileLists = &filelist.Lists{Dir: filepath.Join(cfg.State, "file-lists"), Host: s.host, Run: s.runOverSSH, Locate: s.locateArchiveFile, Now: s.now, Log: log}
	s.evidence = &evidence.Collector{Host: s.host, Guests: s.guests}
	s.health = health.New(s.host, cfg.State, s.now)
	s.updater = osupdate.New(s.name, s.host, s.health, s.guests, s.now)
	s.cluster = &cluster.Steps{
		Fleet: fleet, Host: s.host, Guests: s.guests, Files: s.images.Store,
		Inspector: &cluster.Inspector{Guests: s.guests, Files: s.images.Store, Packages: s.updater.GuestPackages, Now: s.now},
		Snapshots: &cluster.Snapshots{Dir: filepath.Join(cfg.State, "snapshots"), Host: s.name}, Now: s.now,
		Releases: s.images.Releases, Arch: k3s.Arch(runtime.GOARCH), WrongHostKeyGrace: 15 * time.Second, SoakGrace: 5 * time.Second,
	}

	awaitBoot := s.cluster.AwaitBoot
	s.wrapStep = s.evidence.Wrap
	if guests := cfg.Parts.Guests; guests != nil {
		s.guests.Interceptor = guests
		awaitBoot = guests.AwaitBoot
		s.inside = guests
		s.wrapStep = guests.WrapStep
	}

	s.handlers = vm.Handlers(vm.Config{
		Fleet: fleet, Driver: d, Host: s.host, Guests: s.guests, Intents: intents, Images: s.images, Saved: filepath.Join(cfg.State, "saved"), Now: s.now,
		AwaitBoot: awaitBoot, AddPackages: s.updater.AddPackages,
	})
	maps.Copy(s.handlers, s.cluster.Handlers())
	maps.Copy(s.handlers, s.updater.Handlers())
	indexes := &archive.Store{Dir: filepath.Join(cfg.State, "indexes"), Root: s.host.Path()}
	s.restorer = &restore.Restorer{
		Driver: d, Host: s.host, Guests: s.guests, Archives: indexes, Lists: s.fileLists, Dir: filepath.Join(cfg.State, "restores"), Log: log,
	}
	s.handlers[homelabv1.Action_ACTION_SWAP_FILES] = s.restorer.Swap
	s.handlers[homelabv1.Action_ACTION_RESTORE_VM] = s.restorer.RestoreVM
	return s, nil
}

// RunSteps executes steps until ctx ends, and then stops them (see runningSteps.run).
func (s *Service) RunSteps(ctx context.Context) error { return s.running.run(ctx) }

// Run executes one step, and streams its events until it has ended.
func (s *Service) Run(req *agentv1.RunRequest, stream agentv1.AgentService_RunServer) error {
	r, err := s.beginStep(stream.Context(), req)
	if err != nil {
		return err
	}
	result, err := r.follow(stream.Context(), func(e *homelabv1.Event) error {
		return stream.Send(&agentv1.RunResponse{Part: &agentv1.RunResponse_Event{Event: e}})
	})
	if err != nil {
		return err
	}
	return stream.Send(&agentv1.RunResponse{Part: &agentv1.RunResponse_Result{Result: result}})
}

func (s *Service) beginStep(call context.Context, req *agentv1.RunRequest) (*runningStep, error) {
	if err := s.checkRun(req); err != nil {
		return nil, err
	}
	if why := s.whyPaused(); why != "" {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "host %s is paused: %s", s.name, why)
	}
	// A step that gives way ends with its call, so it needs no fence. Its run has no lock, and must not shut out the run that has.
	if !action.GivesWay(req.GetStep()) {
		if err := s.fence.admit(req.GetFence(), action.IsLong(req.GetStep())); err != nil {
			return nil, err
		}
	}

	r := &runningStep{
		step: req.GetStep(), run: req.GetFence().GetRun(), timeout: action.StepTimeout(req),
		handle: func(ctx context.Context, e step.Emit) (*agentv1.StepResult, error) {
			// The step has its key by now, so an earlier attempt has ended.
			if earlier := s.running.findSucceeded(req); earlier != nil && req.GetRepeats() {
				return earlier, nil
			}
			return s.runHandler(call, ctx, req, e)
		},
	}
	return r, s.running.begin(call, stepKey(req), r)
}

// Exec runs a command as root in a guest, like qm guest exec.
func (s *Service) Exec(req *agentv1.ExecRequest, stream agentv1.AgentService_ExecServer) error {
	ctx := stream.Context()
	if len(req.GetArgv()) == 0 {
		return errdefs.Errorf(errdefs.ErrInvalid, "no command")
	}
	if err := checkFields(req.GetWant()); err != nil {
		return err
	}

	sh, err := s.guests.Open(ctx, req.GetWant())
	if err != nil {
		return err
	}
	defer sh.Close()

	// stdout and stderr are written concurrently, but a gRPC stream allows only one Send at a time.
	out := &outputSender{stream: stream}
	exit, err := sh.RunCommand(ctx, req.GetArgv(), strings.NewReader(string(req.GetStdin())), out.stdout(), out.stderr())
	if err != nil {
		return err
	}
	return stream.Send(&agentv1.ExecResponse{Part: &agentv1.ExecResponse_Exit{Exit: int32(exit)}})
}

// Credentials reads the join token or the kubeconfig from a k3s server.
func (s *Service) Credentials(ctx context.Context, req *agentv1.CredentialsRequest) (*agentv1.CredentialsResponse, error) {
	if err := checkFields(req); err != nil {
		return nil, err
	}
	return s.cluster.Credentials(ctx, req)
}

// MayLeave reports whether a server may be stopped to remove it from the cluster.
func (s *Service) MayLeave(ctx context.Context, req *agentv1.MayLeaveRequest) (*agentv1.MayLeaveResponse, error) {
	if err := checkFields(req); err != nil {
		return nil, err
	}
	allowed, err := s.cluster.MayStop(ctx, req.GetThrough(), req.GetMember())
	if err != nil {
		return nil, err
	}
	return &agentv1.MayLeaveResponse{Allowed: allowed}, nil
}

// CheckCluster reports the faults of k3s's components and of the manifests, and the hostPaths with data.
func (s *Service) CheckCluster(ctx context.Context, req *agentv1.CheckClusterRequest) (*agentv1.CheckClusterResponse, error) {
	if err := checkFields(req); err != nil {
		return nil, err
	}

	defer unmapWhenIdle()
	return s.cluster.CheckCluster(ctx, req)
}

// ReadWorkloads reports the impact of planned outages, and how far workloads have recovered from earlier ones.
func (s *Service) ReadWorkloads(ctx context.Context, req *agentv1.ReadWorkloadsRequest) (*agentv1.ReadWorkloadsResponse, error) {
	if err := checkFields(req); err != nil {
		return nil, err
	}
	return s.cluster.ReadWorkloads(ctx, req)
}

// Inspect reads what updates would do, and what depends on this host.
func (s *Service) Inspect(ctx context.Context, req *agentv1.InspectRequest) (*agentv1.InspectResponse, error) {
	if err := checkFields(req); err != nil {
		return nil, err
	}
	resp, err := s.updater.Inspect(ctx, req)
	if err != nil {
		return nil, err
	}
	resp.K3S = s.cluster.Inspector.InspectVMs(ctx, req.GetK3SVmids())
	return resp, nil
}

// ListSnapshots lists the etcd snapshots stored on this host.
func (s *Service) ListSnapshots(_ context.Context, req *agentv1.ListSnapshotsRequest) (*agentv1.ListSnapshotsResponse, error) {
	if err := checkFields(req); err != nil {
		return nil, err
	}
	list, err := s.cluster.Snapshots.List()
	if err != nil {
		return nil, err
	}
	for _, snap := range list {
		if snap.GetName() == req.GetVerify() {
			cluster.AddServerSettings(snap)
		}
	}

	resp := &agentv1.ListSnapshotsResponse{Snapshots: list}
	if err := cmp.Or(s.cluster.Snapshots.Verify(req.GetVerify()), s.cluster.Snapshots.VerifyCached(req.GetVerifyCached())); err != nil {
		resp.Unusable = err.Error()
	}
	return resp, nil
}

// DeleteSnapshot deletes this host's copy of an etcd snapshot.
func (s *Service) DeleteSnapshot(_ context.Context, req *agentv1.DeleteSnapshotRequest) (*agentv1.DeleteSnapshotResponse, error) {
	if err := checkFields(req); err != nil {
		return nil, err
	}
	return &agentv1.DeleteSnapshotResponse{}, s.cluster.Snapshots.Delete(req.GetName(), req.GetSha256())
}

// Prepare makes the driver run a program that only reads. The next programs then start without their load time.
func (s *Service) Prepare(ctx context.Context, _ *agentv1.PrepareRequest) (*agentv1.PrepareResponse, error) {
	_, err := s.driver.Storages(ctx)
	return &agentv1.PrepareResponse{}, err
}

// ResolveImage looks up an image's digests in the checksum list of its source.
func (s *Service) ResolveImage(ctx context.Context, req *agentv1.ResolveImageRequest) (*agentv1.ResolveImageResponse, error) {
	if err := checkFields(req); err != nil {
		return nil, err
	}
	d, err := s.images.Store.ResolveDigests(ctx, req.GetImage())
	if err != nil {
		return nil, err
	}
	return &agentv1.ResolveImageResponse{Sha256: d.SHA256, Sha512: d.SHA512}, nil
}

// ResolveChannel asks k3s's channel server. The agent does that because it has the proxy of all other downloads.
func (s *Service) ResolveChannel(ctx context.Context, req *agentv1.ResolveChannelRequest) (*agentv1.ResolveChannelResponse, error) {
	channel, ok := k3s.ParseChannel(req.GetChannel())
	if !ok {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "channel: %s is not a channel of k3s", quoteForError(req.GetChannel()))
	}
	version, err := s.images.Store.ResolveChannel(ctx, k3s.OfficialChannels, channel)
	return &agentv1.ResolveChannelResponse{Version: version}, err
}

// newOffsetClock returns a function that adds the offset in file to the system time. An unreadable or
// invalid file means no offset.
func newOffsetClock(file string) func() time.Time {
	if file == "" {
		return time.Now
	}
	return func() time.Time {
		text, err := os.ReadFile(file)
		if err != nil {
			return time.Now()
		}
		ahead, err := time.ParseDuration(strings.TrimSpace(string(text)))
		if err != nil {
			return time.Now()
		}
		return time.Now().Add(ahead)
	}
}
