package agent

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/crypto/ssh"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/homeiac/homelab/agent/step"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/sshexec"
)

// fault is what happens to one call.
type fault string

const (
	stalledCall fault = "stall"       // the callee answers nothing for stallTime
	failedCall  fault = "failed call" // the call does not arrive, and the connection survives
	lostReply   fault = "lost reply"  // the work is done; a command also loses its connection
	cutInput    fault = "cut input"   // the connection is lost in the middle of a command's input
	// absorbedStall is a stall that the command waits out. It needs no run, because that would equal the undisturbed one.
	absorbedStall fault = "absorbed stall"

	stallTime = 30 * time.Second
	// cutMark ends an input that was cut, so that a test can find where it went.
	cutMark = "#cut-off"
	// wholeGuest is the callee of dials and commands. Its stall also delays the etcd calls through the guest.
	wholeGuest = "guest"
)

// faultPoint is one fault at one call. A call is known by its content and by the change before it, so polls are one call.
type faultPoint struct {
	fault fault
	call  string
}

// injector is a guest.Interceptor that lists the points of a step, and injects the fault of one. Its delays are virtual:
// a call times out at once if its deadline comes before its answer.
type injector struct {
	chosen faultPoint
	// after, if set, is the change before which no points are listed.
	after string
	// latency delays every status call to these etcd members; see nodeName.
	latency map[string]time.Duration

	mu            sync.Mutex
	phase, change string // the step's latest
	seen          []faultPoint
	injected      bool
	stalled       string // a callee
	stallEnd      time.Time
	skipped       time.Duration // the virtual time so far
}

// trackProgress records how far the step has come.
func (in *injector) trackProgress(e *homelabv1.Event) {
	in.mu.Lock()
	defer in.mu.Unlock()

	if e.GetPhase() == "soaking" {
		in.phase = "soak "
	}
	if c := e.GetCall(); c != nil && c.GetArgs()[0] != "promote" { // a promotion is polled
		in.change = c.GetArgs()[0]
		if in.change == in.after {
			in.seen = nil
		}
		if c.GetProgram() == string(step.CallGuest) {
			in.change += " " + path.Base(c.GetArgs()[1])
		}
	}
}

// beginCall lists a call with its possible faults, and returns the one to inject, if any.
func (in *injector) beginCall(callee, content string, possible ...fault) (inject fault) {
	in.mu.Lock()
	defer in.mu.Unlock()

	for _, f := range possible {
		p := faultPoint{f, fmt.Sprintf("%s (%safter %q)", content, in.phase, in.change)}
		if !slices.Contains(in.seen, p) {
			in.seen = append(in.seen, p)
		}
		if p == in.chosen && !in.injected {
			in.injected = true
			inject = f
		}
	}

	if inject == stalledCall {
		in.stalled = callee
		in.stallEnd = time.Now().Add(in.skipped + stallTime)
	}
	return inject
}

// awaitAnswer skips the time until callee answers or ctx expires.
func (in *injector) awaitAnswer(ctx context.Context, callee string) (delay time.Duration, timedOut bool) {
	in.mu.Lock()
	defer in.mu.Unlock()

	delay = in.latency[callee]
	if in.stalled == callee || in.stalled == wholeGuest {
		delay = max(delay, time.Until(in.stallEnd)-in.skipped)
	}
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < delay {
		delay = time.Until(deadline)
		timedOut = true
	}
	in.skipped += delay
	return delay, timedOut
}

// leftNoNewState reports whether the fault came before any change, or left the guest as a lost reply to the call before would.
func (in *injector) leftNoNewState() bool {
	didNothing := in.chosen.fault == failedCall || in.chosen.fault == cutInput
	onlyRead := in.chosen.fault == lostReply && in.change == ""
	return in.injected && (didNothing || onlyRead)
}

func (in *injector) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if in.beginCall(wholeGuest, "dial", stalledCall, failedCall) == failedCall {
		return nil, syscall.ECONNRESET
	}
	if _, timedOut := in.awaitAnswer(ctx, wholeGuest); timedOut {
		return nil, context.DeadlineExceeded
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}

func (in *injector) Run(ctx context.Context, client *ssh.Client, c sshexec.Command, say sshexec.ErrorTexts) (int, error) {
	possible := []fault{failedCall, lostReply, stalledCall}
	if c.Stdin != nil {
		possible[0] = cutInput
	}
	if deadline, _ := ctx.Deadline(); time.Until(deadline) > 2*stallTime && survivesStall(c, stallTime) {
		possible[2] = absorbedStall
	}

	inject := in.beginCall(wholeGuest, commandName(c.Line), possible...)
	stallDuration, timedOut := in.awaitAnswer(ctx, wholeGuest)

	switch {
	case inject == failedCall:
		return 0, errdefs.Unknownf("%s: no session", say.StartFailed)
	case inject == lostReply:
		_, _ = sshexec.Run(ctx, client, sshexec.Command{Line: c.Line, Stdin: c.Stdin}, say)
	case inject == cutInput:
		input, _ := io.ReadAll(c.Stdin)
		half := append(input[:len(input)/2], "\n"+cutMark+"\n"...)
		_, _ = sshexec.Run(ctx, client, sshexec.Command{Line: c.Line, Stdin: bytes.NewReader(half)}, say)
	case !timedOut && survivesStall(c, stallDuration):
		return sshexec.Run(ctx, client, c, say)
	}

	_ = client.Close()
	_ = client.Wait()
	return sshexec.Run(ctx, client, c, say) // for the real error
}

// survivesStall reports whether a command keeps its connection while the guest does not answer.
func survivesStall(c sshexec.Command, stallDuration time.Duration) bool {
	return stallDuration == 0 || (c.OnUnreachable != nil && c.OnUnreachable(stallDuration) == nil)
}

var (
	// varying matches what differs between two runs of a command: timeouts, versions and ids.
	varying = regexp.MustCompile(`\d+`)
	quoting = strings.NewReplacer(`'\''`, "", "' | sudo -n sh", "", "\n", " ", "\t", "")
)

// commandName returns a checksum of a command line, and its end.
func commandName(line string) string {
	sum := crc32.ChecksumIEEE([]byte(varying.ReplaceAllString(line, "")))
	text := varying.ReplaceAllString(quoting.Replace(line), "N")
	return fmt.Sprintf("command %08x %q", sum, text[max(0, len(text)-60):])
}

func (in *injector) DialOption() grpc.DialOption { return grpc.WithChainUnaryInterceptor(in.callEtcd) }

func (in *injector) callEtcd(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	// The target of cc is always the local member. A status call changes nothing, so a first one finds out who answers.
	callee := "the endpoint"
	if method == etcdserverpb.Maintenance_Status_FullMethodName {
		var server peer.Peer
		_ = invoke(ctx, method, req, reply, cc, append(slices.Clone(opts), grpc.Peer(&server))...)
		callee = nodeName(server)
	}

	content := "etcd " + path.Base(method) + " at " + callee
	if list, ok := req.(*etcdserverpb.MemberListRequest); ok && !list.GetLinearizable() {
		content += ", local"
	}

	switch in.beginCall(callee, content, stalledCall, failedCall, lostReply) {
	case failedCall:
		return status.Error(codes.Unavailable, "connection reset")
	case lostReply:
		_ = invoke(ctx, method, req, reply, cc, opts...)
		return status.Error(codes.Unavailable, "connection reset")
	}
	if _, timedOut := in.awaitAnswer(ctx, callee); timedOut {
		return status.FromContextError(context.DeadlineExceeded).Err()
	}
	return invoke(ctx, method, req, reply, cc, opts...)
}

const stoppedMember = "a stopped member"

// nodeName returns the node in the certificate of an etcd member, or stoppedMember.
func nodeName(server peer.Peer) string {
	info, connected := server.AuthInfo.(credentials.TLSInfo)
	if !connected {
		return stoppedMember
	}
	names := info.State.PeerCertificates[0].DNSNames
	return names[len(names)-1]
}
