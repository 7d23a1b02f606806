package clitest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/cli/onhost/onhosttest"
	"github.com/homeiac/homelab/cli/show"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/version"
	"github.com/homeiac/homelab/internal/text/human"
)

// StartTime is the time of the fake clock at the start of a test.
var StartTime = time.Date(2026, 3, 1, 14, 2, 0, 0, time.UTC)

// Clock is a fake clock.
type Clock struct {
	mu sync.Mutex
	t  time.Time
}

// Now returns the fake time.
func (c *Clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.t
}

// Add advances the clock.
func (c *Clock) Add(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.t = c.t.Add(d)
}

// Fake is a controller whose state is one plan. Apply runs the plan in simulated time, and afterwards there is nothing to do.
type Fake struct {
	controllerv1.UnimplementedControllerServiceServer
	Clock *Clock

	Mu                sync.Mutex
	Planned           *homelabv1.Plan
	ChangedPlans      []*homelabv1.Plan // each Apply finds the next of these plans in place of Planned
	Fails             map[string]string // step -> why it fails
	Fleet             *controllerv1.StatusResponse
	APIUnreachable    bool                       // the k3s API is unreachable at the end of a run
	ExternalEndpoint  string                     // HOST:PORT of the user's own load balancer
	Applied           *controllerv1.ApplyRequest // the last request
	SkipsConfirmation bool                       // Apply starts steps that --yes does not confirm
	OnRevoke          func()                     // called before a certificate is revoked; may be nil
	RunRecords        []*controllerv1.RunRecord
	Events            []*homelabv1.Event
	// Before are events that are sent before a run starts, such as those of a wait.
	Before       []*homelabv1.Event
	PlanRequests []*controllerv1.PlanRequest
	WhyResponses map[string]*controllerv1.WhyResponse
	Paused       string
	// ResumeFails makes Resume return an error.
	ResumeFails bool
	// Release is the controller's version, if it is not that of hlctl.
	Release string
	// OrphanList holds the volumes without a VM, and SnapshotList the etcd snapshots.
	OrphanList   *controllerv1.OrphansResponse
	SnapshotList *controllerv1.ListSnapshotsResponse
	// Trusted holds the certificates, and Tokens the enrolment tokens.
	Trusted *controllerv1.TrustResponse
	Tokens  []*controllerv1.TokenStatus
	change  *RootChange // the rotation of the root
	Revoked *pki.Revocations
	// RevokedSubjects are the users whose certificates were revoked. Rotated counts the rotations of the gossip key.
	RevokedSubjects []string
	Rotated         int
	// Registry issues certificates for tokens. If it is set, it replaces Trusted and Tokens.
	Registry *Registry
	// Hosts are the hosts that the controller finds.
	Hosts []*onhosttest.Host
	// Journals are what journalctl prints in guests.
	Journals map[string]string
	// Ran is the last command in a guest.
	Ran []string
	// NextPhase is the plan that Apply runs after Planned, in the same call. It may be nil.
	NextPhase *homelabv1.Plan
	// BeforeSend is called before each response of a run is sent.
	BeforeSend func(ctx context.Context, part *controllerv1.ApplyResponse)
}

// actionTimings holds the simulated duration of each action, and what it waits for meanwhile.
var actionTimings = map[homelabv1.Action]struct {
	d    time.Duration
	wait string
	call []string
}{
	homelabv1.Action_ACTION_FETCH:    {6 * time.Second, "48 MiB of 96 MiB, 16 MiB/s, 0:03 left, from pve2", []string{"image", "noble"}},
	homelabv1.Action_ACTION_TEMPLATE: {3 * time.Second, "", []string{"qm", "create", "9000"}},
	homelabv1.Action_ACTION_PRUNE:    {time.Second, "", []string{"qm", "destroy", "9000"}},
	homelabv1.Action_ACTION_ROLLBACK: {2 * time.Second, "", []string{"qm", "destroy", "202"}},
	homelabv1.Action_ACTION_CREATE:   {4 * time.Second, "", []string{"qm", "create", "201", "--name", "k3s 1"}},
	homelabv1.Action_ACTION_START:    {time.Second, "", []string{"qm", "start", "201"}},
	homelabv1.Action_ACTION_BOOT:     {31 * time.Second, "guest agent answers, cloud-init running", nil},
	homelabv1.Action_ACTION_INIT:     {14 * time.Second, "waiting until Node k3s-1 is Ready", []string{"guest", "install"}},
	homelabv1.Action_ACTION_JOIN:     {22 * time.Second, "waiting to be promoted from learner", []string{"guest", "install"}},
	homelabv1.Action_ACTION_VERIFY:   {time.Second, "", nil},
	homelabv1.Action_ACTION_SNAPSHOT: {2 * time.Second, "", []string{"etcd", "snapshot"}},
	homelabv1.Action_ACTION_DRAIN:    {3 * time.Second, "2 pods left", nil},
	homelabv1.Action_ACTION_STOP:     {time.Second, "", []string{"qm", "stop", "202"}},
	homelabv1.Action_ACTION_LEAVE:    {time.Second, "", []string{"etcd", "member-remove", "2b"}},
	homelabv1.Action_ACTION_DETACH:   {time.Second, "", []string{"qm", "disk", "move", "202", "scsi1"}},
	homelabv1.Action_ACTION_DESTROY:  {2 * time.Second, "", []string{"qm", "destroy", "202"}},
	homelabv1.Action_ACTION_ATTACH:   {time.Second, "", []string{"qm", "disk", "move", "9001", "scsi1"}},
	homelabv1.Action_ACTION_SOAK:     {2 * time.Minute, "well for 1 of 2 min", nil},
	homelabv1.Action_ACTION_ADOPT:    {0, "", []string{"qm", "set", "117"}},
	homelabv1.Action_ACTION_RESET:    {time.Second, "", []string{"qm", "reset", "202"}},
	homelabv1.Action_ACTION_CLEAN:    {4 * time.Second, "", []string{"guest", "uninstall"}},
}

// Version returns the controller's version. If the controller runs on one of the hosts, that is the version installed there.
func (f *Fake) Version(_ context.Context, req *controllerv1.VersionRequest) (*controllerv1.VersionResponse, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	resp := &controllerv1.VersionResponse{Version: f.currentVersion(), Name: "controller-1"}
	if f.Revoked.Number() > req.GetRevocations() {
		resp.Revocations = f.Revoked.PEM()
	}
	return resp, nil
}

// currentVersion returns the controller's version. While its service is stopped, the previous version still answers. The caller
// holds the lock.
func (f *Fake) currentVersion() string {
	f.Release = cmp.Or(f.controllerVersion("controller-1"), f.Release, version.String())
	return f.Release
}

// Plan returns Planned, and records the request.
func (f *Fake) Plan(_ context.Context, req *controllerv1.PlanRequest) (*controllerv1.PlanResponse, error) {
	if len(req.GetSpec()) == 0 && req.GetOperation() == nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "neither a Spec nor an operation")
	}
	f.Mu.Lock()
	defer f.Mu.Unlock()
	f.PlanRequests = append(f.PlanRequests, req)
	return &controllerv1.PlanResponse{Plan: f.Planned, Guests: f.Fleet.GetGuests(), ExternalEndpoint: f.ExternalEndpoint}, nil
}

// Apply carries out Planned.
func (f *Fake) Apply(req *controllerv1.ApplyRequest, stream controllerv1.ControllerService_ApplyServer) error {
	f.Mu.Lock()
	f.Applied = req
	if len(f.ChangedPlans) > 0 {
		f.Planned = f.ChangedPlans[0]
		f.ChangedPlans = f.ChangedPlans[1:]
	}
	p := f.Planned
	beforeSend := f.BeforeSend
	before := f.Before
	f.Before = nil
	f.Mu.Unlock()

	send := func(part *controllerv1.ApplyResponse) error {
		if beforeSend != nil {
			beforeSend(stream.Context(), part)
		}
		if err := stream.Context().Err(); err != nil {
			return err
		}
		return stream.Send(part)
	}
	for _, e := range before {
		if err := send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Event{Event: e}}); err != nil {
			return err
		}
	}

	asksDespiteYes := len(show.DestructiveSteps(p)) > 0 && !f.SkipsConfirmation
	if p.GetDigest() != req.GetDigest() && (!req.GetYes() || asksDespiteYes) {
		return send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_ChangedPlan{ChangedPlan: p}})
	}
	for _, guest := range p.GetByName() {
		if !slices.Contains(req.GetDestroy(), guest) {
			return errdefs.Errorf(errdefs.ErrRefused, "the destruction of %s is not confirmed by its name", guest)
		}
	}

	for _, run := range f.simulatePhases(p) {
		if err := f.sendRun(run, send); err != nil {
			return err
		}
	}
	return nil
}

// simulatedRun is the run of one phase.
type simulatedRun struct {
	plan    *homelabv1.Plan
	began   time.Time
	events  []*homelabv1.Event
	summary *homelabv1.Summary
}

// simulatePhases simulates the runs of p and of NextPhase, and advances the clock to their end. It does so before the first
// response, because hlctl reads the clock while later responses are sent.
func (f *Fake) simulatePhases(p *homelabv1.Plan) []simulatedRun {
	f.Mu.Lock()
	phases := []*homelabv1.Plan{p}
	if f.NextPhase != nil {
		phases = append(phases, f.NextPhase)
		f.NextPhase = nil
	}
	f.Mu.Unlock()

	var runs []simulatedRun
	for _, phase := range phases {
		run := simulatedRun{plan: phase, began: f.Clock.Now()}
		run.events, run.summary = f.SimulateRun(phase, run.began)
		f.Clock.Add(run.summary.GetTook().AsDuration())
		runs = append(runs, run)
	}
	return runs
}

// sendRun sends the responses of a run, and records the run before its summary.
func (f *Fake) sendRun(run simulatedRun, send func(*controllerv1.ApplyResponse) error) error {
	if err := send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Plan{Plan: run.plan}}); err != nil {
		return err
	}
	for _, e := range run.events {
		if err := send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Event{Event: e}}); err != nil {
			return err
		}
	}

	f.Mu.Lock()
	f.Events = run.events
	f.Planned = planAfterApply(run.plan, run.summary)
	f.RunRecords = append([]*controllerv1.RunRecord{{
		Run: int64(len(f.RunRecords) + 1), By: "admin@laptop", State: "done", Summary: run.summary,
		Started: timestamppb.New(run.began), Ended: timestamppb.New(run.began.Add(run.summary.GetTook().AsDuration())),
	}}, f.RunRecords...)
	f.Mu.Unlock()
	return send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Summary{Summary: run.summary}})
}

// StopGoal accepts any id.
func (f *Fake) StopGoal(context.Context, *controllerv1.StopGoalRequest) (*controllerv1.StopGoalResponse, error) {
	return &controllerv1.StopGoalResponse{WasRunning: true}, nil
}

// InspectK3S fails, as it does for a VM without SSH access.
func (f *Fake) InspectK3S(context.Context, *controllerv1.InspectK3SRequest) (*controllerv1.InspectK3SResponse, error) {
	return nil, errdefs.Errorf(errdefs.ErrUnavailable, "SSH does not answer")
}

// planAfterApply returns the plan once p was carried out.
func planAfterApply(p *homelabv1.Plan, sum *homelabv1.Summary) *homelabv1.Plan {
	if sum.GetFailed() > 0 {
		return p
	}
	next := &homelabv1.Plan{Digest: p.GetDigest() + "+"}
	seen := map[string]bool{}
	for _, s := range p.GetSteps() {
		if s.GetGuest() != "" && !seen[s.GetGuest()] {
			seen[s.GetGuest()] = true
			next.Notes = append(next.Notes, &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_UNCHANGED, Guest: s.GetGuest(), Host: s.GetHost(), Text: "healthy"})
		}
	}
	next.Notes = append(next.Notes, p.GetNotes()...)
	return next
}

// SimulateRun returns the events and the summary of a run. Each step starts when the steps before it are done.
func (f *Fake) SimulateRun(p *homelabv1.Plan, began time.Time) ([]*homelabv1.Event, *homelabv1.Summary) {
	const run = 7
	sum := &homelabv1.Summary{ApiSilent: f.APIUnreachable}
	var events []*homelabv1.Event
	at := map[string]time.Time{}
	bad := map[string]bool{}
	last := began

	for _, s := range p.GetSteps() {
		start := began
		blocked := ""
		for _, id := range s.GetAfter() {
			if at[id].After(start) {
				start = at[id]
			}
			if bad[id] {
				blocked = id
			}
		}

		add := func(t time.Time, e *homelabv1.Event) {
			e.Time = timestamppb.New(t)
			e.Run = run
			e.Step = s.GetId()
			e.Guest = s.GetGuest()
			e.Host = s.GetHost()
			e.Phase = action.Of(s.GetAction()).ColumnPhase()
			events = append(events, e)
		}
		if blocked != "" {
			at[s.GetId()] = start
			bad[s.GetId()] = true
			sum.Skipped++
			add(start, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED, Text: s.GetId() + " was not begun: " + blocked + " failed"})
			continue
		}

		how := actionTimings[s.GetAction()]
		end := start.Add(how.d)
		at[s.GetId()] = end
		if end.After(last) {
			last = end
		}

		add(start, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_STARTED, Text: s.GetId() + ": " + s.GetReason()})
		if how.wait != "" {
			for range 2 { // a wait is reported again while it lasts
				add(start.Add(how.d/2), &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Text: how.wait, Limit: durationpb.New(2 * how.d)})
			}
		}
		if how.call != nil {
			sum.MutatingCalls++
			add(end, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_CALL, Call: &homelabv1.Call{
				Program: how.call[0], Args: how.call[1:], Took: durationpb.New(how.d), Mutating: true,
			}})
		}

		if why := f.Fails[s.GetId()]; why != "" {
			bad[s.GetId()] = true
			sum.Failed++
			add(end, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_FAILED, Text: why, Took: durationpb.New(how.d)})
			continue
		}
		sum.Done++
		add(end, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_DONE, Text: s.GetId(), Took: durationpb.New(how.d)})
	}

	slices.SortStableFunc(events, func(a, b *homelabv1.Event) int {
		return cmp.Compare(a.GetTime().AsTime().UnixNano(), b.GetTime().AsTime().UnixNano())
	})
	head := []*homelabv1.Event{{
		Time: timestamppb.New(began), Run: run, Kind: homelabv1.EventKind_EVENT_KIND_RUN_STARTED,
		Text: fmt.Sprintf("run %d by admin@laptop: %d steps", run, len(p.GetSteps())),
	}}
	for _, n := range p.GetNotes() {
		switch n.GetKind() {
		case homelabv1.NoteKind_NOTE_KIND_UNCHANGED:
			sum.Unchanged++
		case homelabv1.NoteKind_NOTE_KIND_SKIPPED, homelabv1.NoteKind_NOTE_KIND_BUSY, homelabv1.NoteKind_NOTE_KIND_WAITING:
			sum.Skipped++
		case homelabv1.NoteKind_NOTE_KIND_REFUSED:
			sum.Refused++
		}
		head = append(head, &homelabv1.Event{
			Time: timestamppb.New(began), Run: run, Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Guest: n.GetGuest(), Host: n.GetHost(),
			Text: n.GetText(), Note: human.Word(n.GetKind(), "NOTE_KIND_"),
		})
	}

	took := last.Sub(began) + 200*time.Millisecond
	sum.Took = durationpb.New(took)
	sum.SomethingHealthy = sum.Unchanged > 0 || (sum.Done > 0 && sum.Failed == 0)
	events = append(head, events...)
	return append(events, &homelabv1.Event{
		Time: timestamppb.New(began.Add(took)), Run: run, Kind: homelabv1.EventKind_EVENT_KIND_RUN_ENDED, Text: "ended", Took: durationpb.New(took),
	}), sum
}

// Status returns Fleet, with the current state of the hosts.
func (f *Fake) Status(_ context.Context, req *controllerv1.StatusRequest) (*controllerv1.StatusResponse, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	resp := proto.CloneOf(f.Fleet)
	resp.Paused = f.Paused
	resp.Version = f.currentVersion()
	if len(f.Hosts) > 0 {
		resp.Hosts = f.knownHosts()
	}
	if !req.GetLooks() {
		resp.Guests = nil
		resp.Cluster = nil
	}
	return resp, nil
}

// Why returns the guest's entry in WhyResponses.
func (f *Fake) Why(_ context.Context, req *controllerv1.WhyRequest) (*controllerv1.WhyResponse, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	resp := f.WhyResponses[req.GetGuest()]
	if resp == nil {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "nothing is known of a guest %s; hlctl guests lists them", req.GetGuest())
	}
	resp = proto.CloneOf(resp)
	resp.Entries = resp.GetEntries()[max(0, len(resp.GetEntries())-int(req.GetLimit())):]
	return resp, nil
}

// Pause remembers the reason.
func (f *Fake) Pause(_ context.Context, req *controllerv1.PauseRequest) (*controllerv1.PauseResponse, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	f.Paused = "by admin@laptop since 14:02"
	if req.GetReason() != "" {
		f.Paused = req.GetReason() + " (" + f.Paused + ")"
	}
	f.Paused += "; " + remediation.EndPause.String()
	return &controllerv1.PauseResponse{Paused: f.Paused}, nil
}

// Resume ends the pause, unless ResumeFails is set.
func (f *Fake) Resume(_ context.Context, req *controllerv1.ResumeRequest) (*controllerv1.ResumeResponse, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	switch {
	case f.ResumeFails:
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "the store does not answer")
	case req.GetGuest() != "":
		return &controllerv1.ResumeResponse{Text: req.GetGuest() + " is no longer parked."}, nil
	case f.Paused == "":
		return &controllerv1.ResumeResponse{Text: "Nothing was paused."}, nil
	}
	f.Paused = ""
	return &controllerv1.ResumeResponse{Text: "Changes go on."}, nil
}

// Orphans returns OrphanList.
func (f *Fake) Orphans(context.Context, *controllerv1.OrphansRequest) (*controllerv1.OrphansResponse, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	return proto.CloneOf(f.OrphanList), nil
}

// ListSnapshots returns SnapshotList.
func (f *Fake) ListSnapshots(context.Context, *controllerv1.ListSnapshotsRequest) (*controllerv1.ListSnapshotsResponse, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	return proto.CloneOf(f.SnapshotList), nil
}

// ListRuns returns RunRecords.
func (f *Fake) ListRuns(_ context.Context, req *controllerv1.ListRunsRequest) (*controllerv1.ListRunsResponse, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	return &controllerv1.ListRunsResponse{Runs: f.RunRecords[:min(len(f.RunRecords), int(req.GetLimit()))]}, nil
}

// FollowRun sends the events of the last run.
func (f *Fake) FollowRun(req *controllerv1.FollowRunRequest, stream controllerv1.ControllerService_FollowRunServer) error {
	f.Mu.Lock()
	events := f.Events
	runs := f.RunRecords
	f.Mu.Unlock()
	i := slices.IndexFunc(runs, func(r *controllerv1.RunRecord) bool { return req.GetRun() == 0 || r.GetRun() == req.GetRun() })
	if i < 0 {
		return errdefs.Errorf(errdefs.ErrNotFound, "there is no run %d; hlctl runs lists them", req.GetRun())
	}
	for _, e := range events {
		if err := stream.Send(&controllerv1.FollowRunResponse{Part: &controllerv1.FollowRunResponse_Event{Event: e}}); err != nil {
			return err
		}
	}
	return stream.Send(&controllerv1.FollowRunResponse{Part: &controllerv1.FollowRunResponse_Record{Record: runs[i]}})
}

// Exec simulates a few commands: argv prints its arguments as JSON, cat prints its input, exit returns an exit code, and vanish
// closes the stream without an exit code.
func (f *Fake) Exec(req *controllerv1.ExecRequest, stream controllerv1.ControllerService_ExecServer) error {
	f.Mu.Lock()
	journal, known := f.Journals[req.GetGuest()]
	f.Ran = req.GetArgv()
	f.Mu.Unlock()
	if req.GetGuest() != "k3s-1" && !known {
		return errdefs.Errorf(errdefs.ErrNotFound, "the Spec has no guest %s", req.GetGuest())
	}

	out := func(text []byte) error {
		return stream.Send(&controllerv1.ExecResponse{Part: &controllerv1.ExecResponse_Stdout{Stdout: text}})
	}
	exit := 0
	var err error
	switch argv := req.GetArgv(); argv[0] {
	case "argv":
		data, _ := json.Marshal(argv)
		err = out(append(data, '\n'))
	case "cat":
		err = out(req.GetStdin())
	case "journalctl":
		for text := range slices.Chunk([]byte(journal), 50) { // in chunks, not in lines
			err = errors.Join(err, out(text))
		}
		if err == nil && slices.Contains(argv, "--follow") {
			<-stream.Context().Done()
			return stream.Context().Err()
		}
	case "exit":
		err = stream.Send(&controllerv1.ExecResponse{Part: &controllerv1.ExecResponse_Stderr{Stderr: []byte("it ends\n")}})
		exit, _ = strconv.Atoi(argv[1])
	case "vanish":
		return nil
	}

	if err != nil {
		return err
	}
	return stream.Send(&controllerv1.ExecResponse{Part: &controllerv1.ExecResponse_Exit{Exit: int32(exit)}})
}

// Kubeconfig returns a kubeconfig with the address of one server.
func (f *Fake) Kubeconfig(context.Context, *controllerv1.KubeconfigRequest) (*controllerv1.KubeconfigResponse, error) {
	return &controllerv1.KubeconfigResponse{ExternalEndpoint: f.ExternalEndpoint, Kubeconfig: []byte(`apiVersion: v1
kind: Config
clusters: [{name: default, cluster: {server: "https://192.0.2.11:6443"}}]
users: [{name: default, user: {token: test}}]
contexts: [{name: default, context: {cluster: default, user: default}}]
current-context: default
`)}, nil
}
