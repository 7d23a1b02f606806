// Package evidence collects what explains a failed step: the failed program's output, the guest's logs, or the configuration and
// the console of a VM that does not answer. A failure to collect something changes no result.
package evidence

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/internal/sys/stall"
	"github.com/homeiac/homelab/internal/text/redact"
)

// timeout bounds the collection for one step.
const timeout = 10 * time.Second

//go:embed guest.sh
var guestScript string

// Collector collects the evidence of the steps on one host.
type Collector struct {
	Host   *host.Host
	Guests *guest.Finder

	consoles consoles
}

// Wrap returns a handler that sends the evidence if handler fails, and the request asks for that.
func (c *Collector) Wrap(handler step.Handler) step.Handler {
	return func(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
		vmid := req.GetWant().GetIdentity().GetVmid()
		a := req.GetStep().GetAction()
		if req.GetRecordsConsole() && a == homelabv1.Action_ACTION_START {
			c.consoles.record(ctx, vmid, c.Host.Path(fmt.Sprintf("var/run/qemu-server/%d.serial0", vmid)))
		}

		found := &findings{Collector: c, req: req}
		result, err := handler(step.OnRollback(ctx, found.readGuest), req, func(event *homelabv1.Event) {
			found.takeFromCall(event)
			e(event)
		})

		console := &homelabv1.Evidence{Title: "serial console"}
		if a == homelabv1.Action_ACTION_BOOT || (a == homelabv1.Action_ACTION_START && err != nil) {
			console.Text = c.consoles.stop(vmid)
		}
		if err != nil && req.GetCollectsEvidence() && !errors.Is(ctx.Err(), context.Canceled) {
			e(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_FAILED, Evidence: found.complete(ctx, err, console)})
		}
		return result, err
	}
}

// findings is the evidence of one step.
type findings struct {
	*Collector
	req *agentv1.RunRequest

	call    atomic.Pointer[homelabv1.Evidence] // of the driver's last failed program
	asked   bool
	ofGuest []*homelabv1.Evidence
}

func (f *findings) takeFromCall(e *homelabv1.Event) {
	if all := e.GetEvidence(); len(all) > 0 {
		f.call.Store(all[0])
		e.Evidence = nil
	}
}

// complete returns all evidence for the step's error, shortened and masked.
func (f *findings) complete(ctx context.Context, failure error, console *homelabv1.Evidence) (all []*homelabv1.Evidence) {
	if !errdefs.IsUnknown(failure) { // the controller repeats such a step, and a guest that stalls would delay each attempt
		f.readGuest(ctx)
	}
	if len(f.ofGuest) == 0 {
		f.ofGuest = append(f.ofGuest, f.readConfig())
	}

	for _, e := range append([]*homelabv1.Evidence{step.OutputOf(failure), f.call.Load(), console}, f.ofGuest...) {
		if text := strings.TrimSpace(redact.Log(redact.Tail(e.GetText()), secretsOf(f.req)...)); text != "" {
			all = append(all, &homelabv1.Evidence{Title: e.GetTitle(), Text: text, Private: e.GetPrivate()})
		}
	}
	return all
}

// guestOfStep returns the guest in which the step works, or nil.
func (f *findings) guestOfStep() *homelabv1.GuestWant {
	return cmp.Or(f.req.GetThrough(), f.req.GetWant())
}

// readGuest reads the guest's logs, once.
func (f *findings) readGuest(ctx context.Context) {
	want := f.guestOfStep()
	if f.asked || want == nil || !f.req.GetCollectsEvidence() {
		return
	}
	f.asked = true

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	shell, err := f.Guests.Open(ctx, want)
	if err != nil {
		return
	}
	defer shell.Close()

	log := &homelabv1.Evidence{Title: "journal of k3s"}
	subject := "k3s"
	if f.req.GetStep().GetAction() == homelabv1.Action_ACTION_BOOT {
		log = &homelabv1.Evidence{Title: "log of cloud-init", Private: want.GetCloudInit() != "" || guest.IsAdopted(want.GetIdentity())}
		subject = "cloud-init"
	}

	read := func(subject string) string {
		res, _ := shell.Run(ctx, sh.WithArgs(guestScript, subject), nil) // after an error, the output so far
		return string(res.Stdout)
	}
	log.Text = read(subject)
	f.ofGuest = []*homelabv1.Evidence{log, {Title: "state of the guest", Text: read("state")}}
}

// privateSetting matches the description with its ownership marker, and the settings with free text.
var privateSetting = regexp.MustCompile(`(?m)^(#|args:|cipassword:|sshkeys:).*\n`)

func (f *findings) readConfig() *homelabv1.Evidence {
	vmid := f.guestOfStep().GetIdentity().GetVmid()
	file := f.Host.Path(fmt.Sprintf("etc/pve/qemu-server/%d.conf", vmid))
	text, _ := stall.Call(file, stall.ShortTimeout, func() ([]byte, error) { return os.ReadFile(file) }) // there may be no VM
	return &homelabv1.Evidence{Title: fmt.Sprintf("configuration of VM %d", vmid), Text: privateSetting.ReplaceAllString(string(text), "")}
}

// secretsOf returns the passwords in a request. That of a token follows its last colon.
func secretsOf(req *agentv1.RunRequest) (all []string) {
	for _, secret := range [][]byte{req.GetToken(), req.GetAgentToken(), req.GetNodePassword()} {
		all = append(all, strings.TrimSpace(string(secret[bytes.LastIndexByte(secret, ':')+1:])))
	}
	return all
}
