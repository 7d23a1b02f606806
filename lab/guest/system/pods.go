package system

import (
	"context"
	"net/netip"

	"github.com/homeiac/homelab/lab/guest/shell"
)

// pod is a process that belongs to no unit, so it outlives the k3s that started it.
type pod struct {
	config string
	stop   context.CancelCauseFunc
	done   chan struct{}
}

// RunPod ensures that a pod of that name runs with the configuration. A pod with another configuration is stopped first.
// run can call shell.SignalExitCode to learn how it was stopped.
func (o *OS) RunPod(name, config string, run func(context.Context)) {
	o.mu.Lock()
	old := o.pods[name]
	o.mu.Unlock()
	if old != nil && old.config == config {
		return
	}

	o.StopPod(name, 15)
	ctx, stop := context.WithCancelCause(o.units.ctx)
	p := &pod{config: config, stop: stop, done: make(chan struct{})}
	o.mu.Lock()
	o.pods[name] = p
	o.mu.Unlock()

	o.units.wg.Go(func() {
		defer close(p.done)
		run(ctx)
	})
}

// StopPod sends a signal to a pod and waits until it exits. It reports whether the pod existed.
func (o *OS) StopPod(name string, signal shell.Killed) bool {
	o.mu.Lock()
	p := o.pods[name]
	delete(o.pods, name)
	o.mu.Unlock()
	if p != nil {
		p.stop(signal)
		<-p.done
	}
	return p != nil
}

// pkill implements "pkill [-KILL] -x NAME", for pods.
func (o *OS) pkill(_ context.Context, c *shell.Call) int {
	args := c.Argv[1:]
	signal := shell.Killed(15)
	if len(args) > 0 && args[0] == "-KILL" {
		args = args[1:]
		signal = 9
	}
	switch {
	case len(args) != 2 || args[0] != "-x":
		return c.Refuse("these arguments")
	case !o.StopPod(args[1], signal):
		return 1
	}
	return 0
}

// VirtualIP returns the address that a pod has added to the first interface, or zero.
func (o *OS) VirtualIP() netip.Prefix {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.virtualIP
}

// SetVirtualIP adds the virtual IP. The zero value removes it.
func (o *OS) SetVirtualIP(a netip.Prefix) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.virtualIP = a
}

// ipAddrDel implements "ip addr del ADDRESS", for the virtual IP.
func (o *OS) ipAddrDel(c *shell.Call, address string) int {
	if o.VirtualIP().String() != address {
		return c.Fail("ipv4: Address not found.")
	}
	o.SetVirtualIP(netip.Prefix{})
	return 0
}
