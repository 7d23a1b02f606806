package osupdate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homeiac/homelab/agent/step"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/guestos/packages"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/internal/text/human"
)

// pollTimeout is the timeout of one wait on the machine, which takes a few seconds.
const pollTimeout = time.Minute

var phases = map[packages.Task]string{packages.Download: "downloading", packages.Install: "installing", packages.Add: "installing", packages.Remove: "removing"}

var errInterrupted = errors.New("interrupted")

// runJob starts a job, and waits for its end. p is the machine's latest reading. An error without a kind means that the
// package manager has failed.
func (m *machine) runJob(ctx context.Context, task packages.Task, p *homelabv1.Packages, e step.Emit) error {
	if err := m.checkReady(); err != nil {
		return err
	}
	what := "kernels"
	if task != packages.Remove {
		what = "updates"
		e.Progress(phases[task], formatUpdateCount(int(p.GetUpdates())))
	}
	return m.startJob(ctx, task, what, packages.StartScript(task, p, m.proxy), e)
}

// startJob runs the script that starts a job, and waits for the end of the job. what names its packages in the log of calls.
func (m *machine) startJob(ctx context.Context, task packages.Task, what, script string, e step.Emit) error {
	var job packages.Job
	err := e.Call(m.program, []string{string(task), what}, func() (int, error) {
		_, err := m.run(ctx, scriptTimeout, script)
		if err == nil {
			job, err = m.followJob(ctx, packages.Job{State: packages.Running, Task: task}, e)
		}
		return job.Exit, err
	})

	switch {
	case err != nil || job.State == packages.Succeeded:
		return err
	case job.State == packages.Failed:
		// Viewers get only the first line.
		return fmt.Errorf("%s\nsee %s on %s, correct the cause, and run the command again. The end of that file:\n%s", job.Failure, packages.LogPath, m.name, job.Output)
	}
	// Somebody may have stopped it on purpose, so this is not tried again.
	return fmt.Errorf("the package manager was %w on %s: the unit hl-update was stopped, or the machine rebooted; to finish, run the command again", errInterrupted, m.name)
}

// awaitJob waits for the job that the machine may have, and returns it.
func (m *machine) awaitJob(ctx context.Context, e step.Emit) (packages.Job, error) {
	return m.followJob(ctx, packages.Job{}, e)
}

// followJob reports the progress of a job until it has ended. job is what is known of it.
func (m *machine) followJob(ctx context.Context, job packages.Job, e step.Emit) (packages.Job, error) {
	var err error
	ended := wait.Until(ctx, step.FirstPoll, wait.Forever, func() bool {
		if job, err = m.pollJob(ctx, job, e); err != nil || job.State != packages.Running {
			return true
		}
		if job.Task == packages.Download || job.Task == packages.Install {
			e.Progress(phases[job.Task], fmt.Sprintf("%d of %s", job.Done, formatUpdateCount(job.Total)))
		}
		return false
	})

	if !ended || (err != nil && ctx.Err() != nil) {
		return job, fmt.Errorf("the unit hl-update may still be running on %s (run the same command again to wait for it): %w", m.name, ctx.Err())
	}
	m.warnOfSettings(job, e)
	return job, err
}

// pollJob returns the next state of a job. A running job may restart sshd or the network, so pollJob then waits for an answer.
func (m *machine) pollJob(ctx context.Context, job packages.Job, e step.Emit) (packages.Job, error) {
	var out []byte
	var err error
	wait.Until(ctx, 2*time.Second, wait.UnreachableTimeout, func() bool {
		out, err = m.run(ctx, pollTimeout, packages.AwaitScript())
		mayAnswerAgain := job.State == packages.Running && errors.Is(err, errdefs.ErrUnavailable) && ctx.Err() == nil
		if mayAnswerAgain {
			e.Progress(phases[job.Task], "waiting for the machine to respond again")
		}
		return !mayAnswerAgain
	})

	if err != nil {
		return job, err
	}
	return packages.ParseJob(out)
}

func (m *machine) warnOfSettings(job packages.Job, e step.Emit) {
	if len(job.NewSettings) > 0 {
		e.Warn(fmt.Sprintf("changed configuration files on %s were kept; compare them with the packages' new versions: %s", m.name, human.Abbreviate(job.NewSettings, 20)))
	}
}
