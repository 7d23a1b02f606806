package years

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime/debug"
	"runtime/pprof"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homeiac/homelab/test/years/oracle"
)

// noCrash is broken if the process of a history ends without a result.
const noCrash oracle.Promise = "no-crash"

const (
	// playVariable has the order for a process that plays one history.
	playVariable = "HOMELAB_YEARS_PLAY"
	// playTimeout is only meant for a history that hangs.
	playTimeout = 10 * time.Minute
)

type order struct {
	History string
	Options options
	Profile string
}

// TestMain plays one history if it is given one. Such a process ends inside the bubble, so no goroutine has to end, and no
// global state is shared between histories.
func TestMain(m *testing.M) {
	text := os.Getenv(playVariable)
	if text == "" {
		os.Exit(m.Run())
	}

	var o order
	check(json.Unmarshal([]byte(text), &o))
	matchesAll := func(_, _ string) (bool, error) { return true, nil }
	testing.Main(matchesAll, []testing.InternalTest{{Name: "History", F: o.play}}, nil, nil)
}

func (o order) play(t *testing.T) {
	h := must(parseHistory(o.History))
	signal.Notify(make(chan os.Signal, 1), syscall.SIGUSR2) // the goroutine of os/signal must start outside the bubble
	if o.Profile != "" {
		check(pprof.StartCPUProfile(must(os.Create(o.Profile))))
	}

	results := make(chan result)
	go printResult(results)
	synctest.Test(t, func(t *testing.T) {
		finish := func(r result) {
			results <- r
			<-results // a wait for a channel from outside the bubble stops the clock
		}
		newWorld(t, h.start, o.Options, finish).play(h.events)
	})
}

// printResult runs outside the bubble, and ends the process. It also notices a clock that has stopped.
func printResult(results chan result) {
	for used := time.Duration(0); ; used = usedCPU() {
		select {
		case r := <-results:
			pprof.StopCPUProfile()
			check(json.NewEncoder(os.NewFile(3, "result")).Encode(r))
			syscall.Exit(0)
		case <-time.After(20 * time.Second):
			if usedCPU()-used < 5*time.Millisecond {
				debug.SetTraceback("all")
				panic("the clock has stopped: look for a goroutine whose wait is not durable, such as for a sync.Mutex")
			}
		}
	}
}

func usedCPU() time.Duration {
	var used syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &used))
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

// play plays a history in a process of its own, on one core.
func play(h history, o options) (r result) {
	dir := must(os.MkdirTemp("/dev/shm", "years")) // the programs sync each file that they write
	defer os.RemoveAll(dir)
	answer := must(os.CreateTemp(dir, "result"))
	defer answer.Close()

	ctx, cancel := context.WithTimeout(context.Background(), playTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, must(os.Executable()))
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) }
	cmd.ExtraFiles = []*os.File{answer}
	cmd.Env = []string{
		playVariable + "=" + string(must(json.Marshal(order{h.String(), o, *profileFlag}))),
		"TMPDIR=" + dir, "HOME=" + dir, "TZ=UTC", "GOMAXPROCS=1", "GOGC=off", "GOMEMLIMIT=256MiB", "GORACE=halt_on_error=1",
		"GODEBUG=tlsmlkem=0,tlsdemote256ecc=0,gcshrinkstackoff=1", // these only save time
	}

	output, err := cmd.CombinedOutput()
	if json.Unmarshal(must(os.ReadFile(answer.Name())), &r) != nil {
		firstLine, _, _ := bytes.Cut(output, []byte("\n"))
		r = result{Broken: noCrash, How: fmt.Sprintf("%v: %s", err, firstLine), Events: len(h.events)}
	}
	if len(output) > 0 {
		r.Trace = append(r.Trace, string(output))
	}
	r.CPU = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return r
}

func (r result) String() string {
	verdict := "all promises hold"
	if r.Broken != "" {
		verdict = fmt.Sprintf("breaks %s: %s", r.Broken, r.How)
	}
	return fmt.Sprintf("%d events, %.1f days, %.1f s of CPU: %s", r.Events, r.Days, r.CPU.Seconds(), verdict)
}

func (r result) story() string { return strings.Join(r.Trace, "\n") }
