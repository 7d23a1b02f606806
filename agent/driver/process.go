package driver

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	plugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/text/human"
)

// The backoff between restarts. It doubles up to its limit, and is reset after a stable run.
const (
	minBackoff = 100 * time.Millisecond
	maxBackoff = 5 * time.Second
	// stableRun is how long a driver must have run to be launched again at once.
	stableRun = 10 * time.Second
	// launchTimeout limits the time until the plugin reports its address.
	launchTimeout = 20 * time.Second
)

// Config says how a driver is started.
type Config struct {
	// Command is the program and its arguments (hl-agent driver proxmox --root /).
	Command []string
	// Sockets is a private folder of the agent for the plugin's socket, which is emptied at each launch. If the path is empty or
	// too long, a temporary folder is used.
	Sockets string
	// Log receives the lines of the driver and of its supervisor.
	Log *slog.Logger
}

// Process is a Driver in a separate process, which is restarted when it exits. Calls wait for the result of the first launch.
// After that, they return Unavailable while it is down, or if it dies during the call. Call Run once to start it.
type Process struct {
	client // its calls, over Invoke and NewStream
	config Config

	mu      sync.Mutex
	current *connection   // nil while it is down
	down    string        // why it is down
	changed chan struct{} // closed and replaced at every change of current
	pid     int           // of the driver that runs; 0 while it is down

	launched     <-chan struct{} // closed when the first launch has succeeded or failed
	shuttingDown chan struct{}   // closed by End
	shutdownOnce sync.Once
}

var _ Full = (*Process)(nil)

// New returns a Process that is not started yet.
func New(c Config) *Process {
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	p := &Process{config: c, down: "not started yet", changed: make(chan struct{}), shuttingDown: make(chan struct{})}
	p.launched = p.changed
	p.service = driverv1.NewDriverServiceClient(p)
	return p
}

// Run launches the driver and relaunches it whenever it exits. When ctx ends, Run stops the driver and returns nil. Programs
// that the driver started keep running.
func (p *Process) Run(ctx context.Context) error {
	wait := minBackoff
	for ctx.Err() == nil && !p.isShuttingDown() {
		wait = p.runAndBackOff(ctx, wait)
	}
	p.setState(nil, 0, "the host agent is shutting down")
	return nil
}

// End begins the shutdown. It sends the driver SIGTERM, so that it starts no more programs and waits only for running ones.
// The driver stays up until the context of Run ends, so open calls can return their results. If it dies before that, it is not
// restarted.
func (p *Process) End() { p.shutdownOnce.Do(func() { close(p.shuttingDown) }) }

func (p *Process) isShuttingDown() bool {
	select {
	case <-p.shuttingDown:
		return true
	default:
		return false
	}
}

// runAndBackOff runs the driver until it exits, waits for the backoff, and returns the next backoff.
func (p *Process) runAndBackOff(ctx context.Context, wait time.Duration) (next time.Duration) {
	began := time.Now()
	err := p.runOnce(ctx)
	if ctx.Err() != nil {
		return wait
	}

	if time.Since(began) >= stableRun {
		wait = minBackoff
	}
	p.setState(nil, 0, err.Error())
	if p.isShuttingDown() {
		return wait
	}

	p.config.Log.Error("driver is down", "error", err, "relaunch_in", wait)
	sleep.For(ctx, wait)
	return min(2*wait, maxBackoff)
}

// runOnce starts the driver and waits until it exits. It always returns an error.
func (p *Process) runOnce(ctx context.Context) error {
	if len(p.config.Command) == 0 {
		return errdefs.Errorf(errdefs.ErrInvalid, "no command for the driver")
	}

	theirs, ours, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("lifeline: %w", err)
	}
	defer ours.Close()
	defer theirs.Close()

	// A driver that is killed leaves its socket behind.
	sockets, err := p.makeSocketDir()
	if err != nil {
		return fmt.Errorf("folder for the driver's socket: %w", err)
	}
	defer os.RemoveAll(sockets)

	cmd := exec.Command(p.config.Command[0], p.config.Command[1:]...)
	cmd.ExtraFiles = []*os.File{theirs} // descriptor 3: lifeline
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8", plugin.EnvUnixSocketDir + "=" + sockets, lifelineVar + "=1"}
	if home, ok := os.LookupEnv("HOME"); ok {
		cmd.Env = append(cmd.Env, "HOME="+home)
	}
	// A separate process group keeps the agent's Ctrl-C from reaching the driver.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

	launched := plugin.NewClient(&plugin.ClientConfig{
		HandshakeConfig:  handshake,
		Plugins:          plugin.PluginSet{pluginName: &grpcPlugin{}},
		Cmd:              cmd,
		AllowedProtocols: []plugin.Protocol{plugin.ProtocolGRPC},
		AutoMTLS:         true,
		SkipHostEnv:      true,
		StartTimeout:     launchTimeout,
		Logger:           slogBridge(p.config.Log),
	})
	defer launched.Kill()
	protocol, err := launched.Client()
	if err != nil {
		return fmt.Errorf("launch %s: %s", strings.Join(p.config.Command, " "), firstLine(err.Error()))
	}
	raw, err := protocol.Dispense(pluginName)
	if err != nil {
		return fmt.Errorf("launch %s: %w", strings.Join(p.config.Command, " "), err)
	}

	c := raw.(*connection)
	p.setState(c, cmd.Process.Pid, "")
	p.config.Log.Info("driver is up", "pid", cmd.Process.Pid)
	for ending := p.shuttingDown; ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-c.gone.Done():
			return fmt.Errorf("process %d exited", cmd.Process.Pid)
		case <-ending:
			ending = nil
			if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
				return fmt.Errorf("end process %d: %w", cmd.Process.Pid, err)
			}
		}
	}
}

func (p *Process) setState(c *connection, pid int, why string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.current = c
	p.pid = pid
	p.down = why
	close(p.changed)
	p.changed = make(chan struct{})
}

// PID returns the process id of the running driver, or 0 while it is down.
func (p *Process) PID() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pid
}

// WaitUp waits until the driver is up. If ctx ends first, the error says why the driver is down.
func (p *Process) WaitUp(ctx context.Context) error {
	for {
		p.mu.Lock()
		up := p.current != nil
		changed := p.changed
		p.mu.Unlock()
		if up {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			_, err := p.currentConnection()
			return err
		}
	}
}

// currentConnection returns the connection to the running driver.
func (p *Process) currentConnection() (*connection, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current == nil || p.current.gone.Err() != nil {
		why := cmp.Or(p.down, "its process exited")
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "the driver is down (%s); it is being relaunched", why)
	}
	return p.current, nil
}

// awaitConnection returns the connection for a call. It waits for the first launch, because a driver that is still starting on a
// slow host is not broken.
func (p *Process) awaitConnection(ctx context.Context) (*connection, error) {
	select {
	case <-p.launched:
	case <-ctx.Done():
	}
	return p.currentConnection()
}

// Invoke implements grpc.ClientConnInterface over the driver that runs now.
func (p *Process) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	c, err := p.awaitConnection(ctx)
	if err != nil {
		return err
	}
	return c.Invoke(ctx, method, args, reply, opts...)
}

// NewStream implements grpc.ClientConnInterface over the driver that runs now.
func (p *Process) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	c, err := p.awaitConnection(ctx)
	if err != nil {
		return nil, err
	}
	return c.NewStream(ctx, desc, method, opts...)
}

// maxSocketDirLength keeps a socket's path below the limit of 107 characters. go-plugin adds about 20.
const maxSocketDirLength = 70

// makeSocketDir creates the folder for the plugin's socket. It empties the agent's folder, which may hold the socket
// of a dead plugin.
func (p *Process) makeSocketDir() (string, error) {
	if dir := p.config.Sockets; dir != "" && len(dir) <= maxSocketDirLength {
		if err := os.RemoveAll(dir); err != nil {
			return "", err
		}
		return dir, os.MkdirAll(dir, 0o700)
	}
	temp := os.TempDir()
	if len(temp) > maxSocketDirLength-len("/hl-driver0123456789") {
		temp = "/tmp"
	}
	return os.MkdirTemp(temp, "hl-driver")
}

// firstLine keeps go-plugin's page of advice out of the log.
func firstLine(s string) string {
	return human.FirstLine(strings.TrimSpace(s))
}
