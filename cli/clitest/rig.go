// Package clitest is a fake controller for the tests of hlctl, with hosts that SSH reaches.
package clitest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/ssh"
	"google.golang.org/grpc"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// Rig is a listening fake controller, and a folder with the files that hlctl needs to connect to it.
type Rig struct {
	*Fake
	T                     *testing.T
	Dir                   string
	Address               string
	CA                    *pki.CA
	authorizedKeys        []ssh.PublicKey // the SSH keys that all hosts accept; nil before the first host starts
	root                  func(*command.Env) *cobra.Command
	ControllerCredentials *rpc.Credentials // of the controller that was started last
}

var allow = rpc.AllowOf(controllerv1.ControllerService_ServiceDesc.ServiceName)

// NewRig starts the controller for the commands below a root command.
func NewRig(t *testing.T, root func(*command.Env) *cobra.Command) *Rig {
	t.Helper()
	// The certificates use the real time, because their verification does not use the fake clock.
	ca, err := pki.NewCA("homelab", time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}

	r := &Rig{Fake: &Fake{Clock: &Clock{t: StartTime}, Planned: new(homelabv1.Plan), Fleet: new(controllerv1.StatusResponse)}, T: t, Dir: t.TempDir(), CA: ca, root: root}
	r.Write("ca.pem", string(ca.Cert()))
	r.Issue("controller", pki.Identity{Role: pki.RoleController, Name: "controller-1"}, time.Hour)
	r.Issue("admin", pki.Identity{Role: pki.RoleAdmin, Name: "laptop"}, time.Hour)
	r.Issue("viewer", pki.Identity{Role: pki.RoleViewer, Name: "tv"}, time.Hour)
	r.Write("server.pem", string(ca.Cert()))

	r.Address = r.Serve("controller", r.Fake)
	r.Configure(r.Address)
	return r
}

// Root returns an hlctl that has only the given commands.
func Root(env *command.Env, cmds ...*cobra.Command) *cobra.Command {
	root := &cobra.Command{Use: "hlctl"}
	env.Prepare(root)
	root.AddCommand(cmds...)
	return root
}

// Serve starts a controller with the certificate in file, and returns its address.
func (r *Rig) Serve(file string, is controllerv1.ControllerServiceServer) (address string) {
	t := r.T
	t.Helper()
	quiet := slog.New(slog.DiscardHandler)
	creds, err := rpc.LoadTLS(r.Path("server.pem"), r.Path(file+".pem"), r.Path(file+".key"))
	if err != nil {
		t.Fatal(err)
	}
	creds.Log = quiet
	r.ControllerCredentials = creds

	server, err := rpc.Listen(t.Context(), rpc.ServerConfig{Address: "127.0.0.1:0", Credentials: creds, Allow: allow, Log: quiet, Grace: time.Millisecond},
		func(s grpc.ServiceRegistrar) { controllerv1.RegisterControllerServiceServer(s, is) })
	if err != nil {
		t.Fatal(err)
	}

	ctx, stop := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- server.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		// Serve returns ErrServerStopped if the server is stopped before it starts.
		if err := <-served; err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			t.Error(err)
		}
	})
	return server.Addr().String()
}

// Path returns the path of a file in the folder.
func (r *Rig) Path(name string) string { return filepath.Join(r.Dir, name) }

// Write writes a file into the folder.
func (r *Rig) Write(name, text string) {
	r.T.Helper()
	if err := os.WriteFile(r.Path(name), []byte(text), 0o600); err != nil {
		r.T.Fatal(err)
	}
}

// Issue writes a certificate and its key into the folder.
func (r *Rig) Issue(name string, id pki.Identity, lifetime time.Duration) {
	r.T.Helper()
	pair, err := r.CA.Issue(id, lifetime, time.Now())
	if err == nil {
		err = pair.Write(r.Path(name+".pem"), r.Path(name+".key"))
	}
	if err != nil {
		r.T.Fatal(err)
	}
}

// Configure writes the client configuration, with relative paths.
func (r *Rig) Configure(controllers ...string) {
	list := `["` + strings.Join(controllers, `", "`) + `"]`
	r.Write("hlctl.yaml", fmt.Sprintf(`current: admin
contexts:
  admin: {controllers: %s, ca: ca.pem, cert: admin.pem, key: admin.key}
  viewer: {controllers: %s, ca: ca.pem, cert: viewer.pem, key: viewer.key}
`, list, list))
}

// Result is the exit code and the output of one command line.
type Result struct {
	Code     int
	Out, Err string
}

// Env returns the environment of a command without a terminal.
func (r *Rig) Env(in io.Reader, out, errw io.Writer) *command.Env {
	return command.New(&terminal.Terminal{In: in, Out: out, ErrOut: errw, Now: r.Clock.Now, Columns: 80})
}

// Run executes a command line in the folder.
func (r *Rig) Run(args ...string) Result {
	return r.RunWith(r.T.Context(), strings.NewReader(""), nil, args...)
}

// RunWith is Run with an input, and an environment that the caller changes.
func (r *Rig) RunWith(ctx context.Context, in io.Reader, change func(*command.Env), args ...string) Result {
	r.T.Helper()
	r.T.Chdir(r.Dir) // messages name files as they were typed
	var out, errw Buffer
	env := r.Env(in, &out, &errw)
	if change != nil {
		change(env)
	}
	code := env.Run(ctx, r.root(env), append([]string{"--config", r.Path("hlctl.yaml")}, args...))
	return Result{code, r.Mask(out.String()), r.Mask(errw.String())}
}

// Mask replaces the parts of a text that differ from run to run.
func (r *Rig) Mask(text string) string {
	return strings.NewReplacer(r.Dir, "DIR", r.Address, "127.0.0.1:8401").Replace(text)
}

// Buffer is written by one goroutine and read by another.
type Buffer struct {
	mu      sync.Mutex
	text    strings.Builder
	OnWrite func(all string)
}

// Write appends p, and calls OnWrite with the whole content.
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	b.text.Write(p)
	all := b.text.String()
	b.mu.Unlock()
	if b.OnWrite != nil {
		b.OnWrite(all)
	}
	return len(p), nil
}

// String returns everything that was written.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// Wants checks the exit code, and that each of the parts is in standard output or standard error.
func Wants(t *testing.T, got Result, code int, parts ...string) {
	t.Helper()
	wantsIn(t, got.Out+got.Err, got, code, parts)
}

// Fails checks that a command failed, and that its error contains each of the parts.
func Fails(t *testing.T, got Result, parts ...string) {
	t.Helper()
	wantsIn(t, got.Err, got, 1, parts)
}

// Succeeds checks that a command succeeded, and that its output contains each of the parts.
func Succeeds(t *testing.T, got Result, parts ...string) {
	t.Helper()
	wantsIn(t, got.Out, got, 0, parts)
}

func wantsIn(t *testing.T, text string, got Result, code int, parts []string) {
	t.Helper()
	if got.Code != code {
		t.Errorf("exit %d, want %d", got.Code, code)
	}
	for _, p := range parts {
		if !strings.Contains(text, p) {
			t.Errorf("%q is not said", p)
		}
	}
	if t.Failed() {
		t.Logf("stdout:\n%sstderr:\n%s", got.Out, got.Err)
	}
}

// Contains checks that a text contains each of the parts.
func Contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("want %q in:\n%s", part, text)
		}
	}
}

// Lacks checks that a text contains none of the parts.
func Lacks(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if strings.Contains(text, part) {
			t.Errorf("want no %q in:\n%s", part, text)
		}
	}
}

// ReadFile returns the text of a file that must exist.
func ReadFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Decode reads the JSON that a command has printed into doc.
func Decode(t *testing.T, got Result, doc any) {
	t.Helper()
	if err := json.Unmarshal([]byte(got.Out), doc); err != nil {
		t.Fatalf("decode the output: %v\nstdout:\n%sstderr:\n%s", err, got.Out, got.Err)
	}
}

// HasMode checks that a file exists with the given permissions.
func HasMode(t *testing.T, path string, want os.FileMode) {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if got := info.Mode().Perm(); got != want {
		t.Errorf("mode of %s = %v, want %v", path, got, want)
	}
}
