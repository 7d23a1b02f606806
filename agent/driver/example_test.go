package driver_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/driver"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// buildExample builds the example as a module of its own, where Go refuses imports of internal packages. The module
// requires what ours does, so that nothing must be downloaded.
func buildExample(t *testing.T) (program string) {
	t.Helper()
	const ours = "github.com/homeiac/homelab"
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	for _, name := range []string{"go.mod", "go.sum", "agent/driver/example/main.go"} {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, filepath.Base(name)), text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	for _, args := range [][]string{
		{"mod", "edit", "-module=example.org/driver", "-require=" + ours + "@v0.0.0", "-replace=" + ours + "=" + root},
		{"build", "-trimpath", "-buildvcs=false", "-o", "example", "."},
	} {
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOPROXY=off", "GOWORK=off", "GOFLAGS=-tags=grpcnotrace")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	return filepath.Join(dir, "example")
}

// The example is started as the agent starts a driver. It creates, starts, stops and destroys a VM.
func TestExampleDriverWorks(t *testing.T) {
	program := buildExample(t)
	p := driver.New(driver.Config{Command: []string{program}})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx) }()
	defer func() {
		cancel()
		if err := <-ended; err != nil {
			t.Log(err)
		}
	}()
	if err := p.WaitUp(ctx); err != nil {
		t.Fatal(err)
	}

	id := &homelabv1.Identity{Fleet: "home", Guest: "web", Generation: 1, Vmid: 201, Uuid: "u", Mark: "m"}
	report := func(*homelabv1.Event) {}
	if _, err := p.Start(ctx, &driverv1.StartRequest{Identity: id}, report); !errors.Is(err, driver.ErrNotFound) {
		t.Errorf("start before it is made: %v", err)
	}

	check := func(what string, want homelabv1.Power, vm *homelabv1.VirtualMachine, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: got %v, want no error", what, err)
		}
		if got := vm.GetPower(); got != want {
			t.Fatalf("%s: power = %v, want %v", what, got, want)
		}
	}
	vm, err := p.Create(ctx, &driverv1.CreateRequest{Identity: id, Hardware: &homelabv1.Hardware{Name: "web"}}, report)
	check("create", homelabv1.Power_POWER_STOPPED, vm, err)
	vm, err = p.Start(ctx, &driverv1.StartRequest{Identity: id}, report)
	check("start", homelabv1.Power_POWER_RUNNING, vm, err)
	vm, err = p.Stop(ctx, &driverv1.StopRequest{Identity: id}, report)
	check("stop", homelabv1.Power_POWER_STOPPED, vm, err)
	text, err := p.Config(ctx, id)
	if err != nil {
		t.Fatalf("config: %v", err)
	}
	if len(text) == 0 {
		t.Errorf("config: text = %v, want some", text)
	}
	vm, err = p.Destroy(ctx, &driverv1.DestroyRequest{Identity: id}, report)
	check("destroy", homelabv1.Power_POWER_ABSENT, vm, err)
}
