package osupdate

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/guestos/packages"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/internal/text/human"
)

const (
	// scriptTimeout is the timeout of a script that downloads nothing.
	scriptTimeout  = 2 * time.Minute
	refreshTimeout = 10 * time.Minute
	// lockTimeout is how long a step waits for another program to release dpkg's lock.
	lockTimeout = 10 * time.Minute
	// answerMargin is how long before the caller's deadline an inspection ends, so that one slow machine does not hide the others.
	answerMargin = time.Second
)

// Inspect reads the machines in parallel. Packages that cannot be read are unknown. It returns an error if it cannot
// tell what depends on the host, because an empty list would allow a reboot.
func (u *Updater) Inspect(ctx context.Context, req *agentv1.InspectRequest) (*agentv1.InspectResponse, error) {
	if end, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, end.Add(-answerMargin))
		defer cancel()
	}

	var (
		all    sync.WaitGroup
		guests = make([]*homelabv1.Packages, len(req.GetGuests()))
		resp   = &agentv1.InspectResponse{Guests: map[string]*homelabv1.Packages{}}
		err    error
	)
	for i, want := range req.GetGuests() {
		all.Go(func() { guests[i] = u.inspectPackages(ctx, u.guestMachine(want), req.GetRefresh()) })
	}
	if req.GetHost() {
		resp.Host, _, err = u.inspectHost(ctx)
		if err == nil && req.GetHostPackages() {
			resp.Host.Packages = u.inspectPackages(ctx, u.hostMachine(), req.GetRefresh())
		}
	}
	all.Wait()
	if err != nil {
		return nil, err
	}

	for i, want := range req.GetGuests() {
		resp.Guests[want.GetIdentity().GetGuest()] = guests[i]
	}
	return resp, nil
}

func (u *Updater) inspectPackages(ctx context.Context, m *machine, refresh bool) *homelabv1.Packages {
	defer m.shell.close()
	var (
		lists packages.Refresh
		r     packages.Reading
		err   error
	)
	if refresh {
		lists, err = u.refreshLists(ctx, m)
	}
	if err == nil {
		r, err = u.readPackages(ctx, m, false)
	}
	if err != nil {
		known := fact.Unknown(human.FirstLine(err.Error()))
		if errdefs.IsUnknown(err) {
			known.Cause = homelabv1.Cause_CAUSE_NO_ANSWER
		}
		return &homelabv1.Packages{Known: known, At: timestamppb.New(u.now())}
	}

	if lists.Failure != "" {
		// The other lists are new. An update would mix them with the old ones of this repository.
		r.Packages.Known = fact.No(lists.Failure)
	}
	return r.Packages
}

// refreshLists downloads a machine's lists of packages, unless they are new. It waits for the refresh of another program.
func (u *Updater) refreshLists(ctx context.Context, m *machine) (lists packages.Refresh, err error) {
	wait.Until(ctx, 2*time.Second, wait.UnreachableTimeout, func() bool {
		var out []byte
		out, err = m.run(ctx, refreshTimeout, packages.RefreshScript(m.proxy, u.cache.recentRefresh(m.key, time.Now())))
		if err != nil {
			return true
		}

		lists, err = packages.ParseRefresh(out)
		if lists.Repositories != "" || lists.Failure != "" {
			u.cache.setRefresh(m.key, lists.Repositories, time.Now())
		}
		return !lists.Locked
	})
	return lists, err
}

// readPackages simulates an update, and stores the result for observations.
func (u *Updater) readPackages(ctx context.Context, m *machine, withSpace bool) (packages.Reading, error) {
	began := time.Now()
	stamp := m.stamp()
	out, err := m.run(ctx, scriptTimeout, packages.ReadScript(withSpace))
	if err != nil {
		return packages.Reading{}, err
	}
	r, err := packages.ParseReading(out)
	if err != nil {
		return r, err
	}
	r.Packages.At = timestamppb.New(u.now())
	u.cache.put(m.key, r, stamp, began)
	return r, nil
}

// readWhenUnlocked reads a machine until no other program holds dpkg's lock.
func (u *Updater) readWhenUnlocked(ctx context.Context, m *machine, withSpace bool, e step.Emit) (r packages.Reading, err error) {
	err = e.Wait(ctx, step.Condition{
		Phase: "waiting", Timeout: lockTimeout, Pause: 5 * time.Second,
		Check: func(ctx context.Context) (bool, string, error) {
			r, err = u.readPackages(ctx, m, withSpace)
			program := r.Packages.GetLockedBy()
			return err == nil && program == "", lockText(program, m.name), err
		},
		OnTimeout: func(text string) error {
			return fmt.Errorf("timed out after %s: %s; when that program has finished, run the command again", human.Span(lockTimeout), text)
		},
	})
	return r, err
}

func lockText(program, machine string) string { return program + " holds the dpkg lock on " + machine }

func (u *Updater) readHost(ctx context.Context) (packages.Host, error) {
	out, err := u.hostMachine().run(ctx, scriptTimeout, packages.HostScript())
	if err != nil {
		return packages.Host{}, err
	}
	return packages.ParseHost(out)
}

// inspectHost returns all but the packages.
func (u *Updater) inspectHost(ctx context.Context) (*homelabv1.HostInspection, packages.Host, error) {
	h, err := u.readHost(ctx)
	if err != nil {
		return nil, h, errdefs.Errorf(errdefs.ErrUnavailable, "inspect host %s: %w", u.name, err)
	}
	in, err := u.host.Dependents()
	if err == nil {
		err = u.host.AddNeighbours(ctx, in)
	}
	if err != nil {
		return nil, h, errdefs.Errorf(errdefs.ErrUnavailable, "inspect host %s: %w", u.name, err)
	}

	in.MissingModules = h.MissingModules
	if u.host.HasCorosync() {
		in.Votes = h.Votes
	}
	switch ofPools := u.health.WhyNoReboot(ctx, u.name); {
	case ofPools != "":
		in.Busy = ofPools
	case u.host.IsBackupRunning():
		in.Busy = "a reboot would abort a backup that is running on the host; wait for the backup to finish"
	case h.LockedBy != "":
		in.Busy = lockText(h.LockedBy, u.name)
		in.PackagesLocked = true
	case h.Unfinished:
		in.Busy = "a package installation on the host is unfinished; " + remediation.Update.To("to finish it", u.name).String()
	case h.Inhibitor != "":
		in.Busy = h.Inhibitor + " is blocking the shutdown; to see why, run on the host: systemd-inhibit --list"
	}
	return in, h, nil
}
