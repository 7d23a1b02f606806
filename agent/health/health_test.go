package health

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/test/expect"
)

// machine is a host in a folder, whose programs are functions.
type machine struct {
	*Watcher
	t    *testing.T
	root string
	// answers has the output of each program by its last argument. Without one, the program is missing.
	answers map[string]func() string

	callsMu sync.Mutex
	calls   []string
}

// onMachine runs a test on the simulated clock.
func onMachine(t *testing.T, test func(*testing.T, *machine)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		m := &machine{t: t, root: t.TempDir(), answers: map[string]func() string{}}
		m.startAgent()
		m.write("sys/block/.keep", "")
		test(t, m)
	})
}

// startAgent gives the machine a Watcher that knows only what is in files.
func (m *machine) startAgent() {
	m.Watcher = New(host.New(m.root), m.root, time.Now)
	m.start = m.answer
	m.t.Cleanup(m.kernel.close)
}

func (m *machine) answer(_ context.Context, path string, args []string) ([]byte, error) {
	m.callsMu.Lock()
	m.calls = append(m.calls, filepath.Base(path)+" "+strings.Join(args, " "))
	answer := m.answers[args[len(args)-1]]
	m.callsMu.Unlock()

	if answer == nil {
		return nil, fs.ErrNotExist
	}
	return []byte(answer()), nil
}

func (m *machine) setAnswer(lastArgument, output string) {
	m.answers[lastArgument] = func() string { return output }
}

// takeCalls returns the programs that were started since the last call.
func (m *machine) takeCalls() string {
	m.callsMu.Lock()
	defer m.callsMu.Unlock()
	calls := strings.Join(m.calls, "; ")
	m.calls = nil
	return calls
}

func (m *machine) write(name, text string) {
	m.t.Helper()
	path := filepath.Join(m.root, name)
	expect.NoError(m.t, "MkdirAll", os.MkdirAll(filepath.Dir(path), 0o755))
	expect.NoError(m.t, "WriteFile", os.WriteFile(path, []byte(text), 0o600))
}

// watchFor runs the rounds of some time. The functions run before each round.
func (m *machine) watchFor(d time.Duration, each ...func()) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(roundInterval) {
		for _, do := range each {
			do()
		}
		m.readRound(m.t.Context())
	}
}

func TestHostWithoutSensorsAndProgramsReportsNothing(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.watchFor(time.Minute)
		expect.Equal(t, "report", m.Report().String(), "")
		expect.Equal(t, "obstacle", m.WhyNoReboot(t.Context(), "pve1"), "")
	})
}

func TestContainerReadsNothingOfItsMachine(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.write("run/systemd/container", "systemd-nspawn")
		m.write("dev/kmsg", "")
		m.write("proc/mdstat", recoveringArray)
		m.setPool("tank", "SUSPENDED")

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		expect.NoError(t, "Watch", m.Watch(ctx))
		expect.Equal(t, "obstacle", m.WhyNoReboot(t.Context(), "pve1"), "")
		expect.Equal(t, "report", m.Report().String(), "")
	})
}

func TestProgramsOutputCountsWhateverItsExitStatus(t *testing.T) {
	out, err := startProgram(t.Context(), "/bin/sh", []string{"-c", `printf "$LC_ALL\377"; exit 4`})
	expect.NoError(t, "startProgram", err)
	expect.Equal(t, "output", string(out), "C")
}
