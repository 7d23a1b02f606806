// Package vm runs the steps on one host's VMs, and on their images and templates. A guest's data
// must survive an interruption at any point. Each step therefore first proves that the VM is ours,
// and records on disk what it starts (step.Intents). The next attempt finishes or undoes that work,
// and touches nothing else. The controller's plan decides which step runs next.
package vm

import (
	"context"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Config holds the dependencies of the steps.
type Config struct {
	Fleet   string
	Driver  driver.Full
	Host    *host.Host
	Guests  *guest.Finder
	Intents *step.Intents
	Images  *Images
	Saved   string // folder for saved VM configurations
	Now     func() time.Time
	// AwaitBoot waits until a guest has booted.
	AwaitBoot step.Handler
	// AddPackages installs packages in a running guest.
	AddPackages func(ctx context.Context, want *homelabv1.GuestWant, names []string, e step.Emit) error
}

// Handlers returns the handler for each action on VMs and images.
func Handlers(c Config) map[homelabv1.Action]step.Handler {
	open := &intentKeeper{site{c.Fleet, c.Driver, c.Host, c.Guests, c.Intents, c.Now}}
	destruction := &destruction{open, c.Images, c.Saved}
	placeholders := &placeholders{open}
	templates := &templates{open, c.Images}
	power := &power{open}
	settings := &settings{open, c.AddPackages}

	return map[homelabv1.Action]step.Handler{
		homelabv1.Action_ACTION_FETCH:    c.Images.fetchUnlessHung,
		homelabv1.Action_ACTION_TEMPLATE: templates.create,
		homelabv1.Action_ACTION_PRUNE: func(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
			if req.GetTemplate() != nil {
				return templates.remove(ctx, req, e)
			}
			return c.Images.remove(req, e)
		},
		homelabv1.Action_ACTION_CREATE:   (&creation{open, c.Images}).create,
		homelabv1.Action_ACTION_ROLLBACK: open.rollback,
		homelabv1.Action_ACTION_ADOPT:    (&adoption{open}).adoptAndRefill,
		homelabv1.Action_ACTION_RETIRE:   (&adoption{open}).retire,
		homelabv1.Action_ACTION_MIGRATE:  (&migration{open}).migrate,
		homelabv1.Action_ACTION_SNIPPET:  open.placeSnippet,
		homelabv1.Action_ACTION_CHANGE:   settings.change,
		homelabv1.Action_ACTION_MOUNT:    settings.mount,
		homelabv1.Action_ACTION_MOVE:     settings.mount,
		homelabv1.Action_ACTION_START:    power.refillAndStart,
		homelabv1.Action_ACTION_BOOT:     open.ejectAfter(c.AwaitBoot),
		homelabv1.Action_ACTION_STOP:     power.stop,
		homelabv1.Action_ACTION_RESET:    power.reset,
		homelabv1.Action_ACTION_RESUME:   power.resume,
		homelabv1.Action_ACTION_SAVE:     destruction.save,
		homelabv1.Action_ACTION_DETACH:   placeholders.detach,
		homelabv1.Action_ACTION_DESTROY:  destruction.destroy,
		homelabv1.Action_ACTION_ATTACH:   placeholders.attach,
		homelabv1.Action_ACTION_ALLOW:    open.allowSnippets,
		homelabv1.Action_ACTION_SWEEP:    open.sweep,
		homelabv1.Action_ACTION_FREE:     placeholders.free,

		homelabv1.Action_ACTION_SCHEDULE:       open.setBackupJob,
		homelabv1.Action_ACTION_UNSCHEDULE:     open.setBackupJob,
		homelabv1.Action_ACTION_PRUNE_ARCHIVES: open.pruneArchives,
	}
}

// These types group the steps by subject. Each embeds intentKeeper, so it can finish or undo
// interrupted work on a VM.
type (
	creation struct {
		*intentKeeper
		images *Images
	}
	destruction struct {
		*intentKeeper
		images *Images
		saved  string
	}
	templates struct {
		*intentKeeper
		images *Images
	}
	placeholders struct{ *intentKeeper }
	power        struct{ *intentKeeper }
	settings     struct {
		*intentKeeper
		addPackages func(context.Context, *homelabv1.GuestWant, []string, step.Emit) error
	}
	adoption  struct{ *intentKeeper }
	migration struct{ *intentKeeper }
)

// intentKeeper writes the intents for creates and destroys, and finishes or undoes those that were
// interrupted.
type intentKeeper struct{ site }
