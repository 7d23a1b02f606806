package packages

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// Task is what a job does.
type Task string

// The tasks.
const (
	Download Task = "download"
	Install  Task = "install"
	Remove   Task = "remove" // only the removals
	Add      Task = "add"    // only the named packages
)

// LogPath is the file on the machine that has the output of its last job.
const LogPath = "/var/log/hl-update.log"

// StartScript starts a job in the systemd unit hl-update. A machine runs one at a time. p is its latest reading: if
// that has no removals, apt refuses any.
func StartScript(task Task, p *homelabv1.Packages, proxy k3s.Proxy) string {
	args := []string{string(task)}
	switch {
	case task == Remove:
		args = append(args, p.GetRemovals()...)
	case len(p.GetRemovals()) == 0:
		args = append(args, "--no-remove")
	}
	return joinScripts([]string{"start"}, fmt.Sprint(task, " ", p.GetUpdates()), proxy.Export()+joinScripts([]string{"job"}, args...))
}

// AddScript starts a job that installs the named packages.
func AddScript(names []string, proxy k3s.Proxy) string {
	args := append([]string{string(Add)}, names...)
	return joinScripts([]string{"start"}, fmt.Sprint(Add, " ", len(names)), proxy.Export()+joinScripts([]string{"job"}, args...))
}

// AwaitScript waits a few seconds for the machine's job, and prints its state. It forgets a job that has ended.
func AwaitScript() string { return joinScripts([]string{"await"}) }

// JobState is the state of a job.
type JobState int

// The states of a job.
const (
	NoJob JobState = iota
	Running
	Succeeded
	Failed
	Interrupted // its unit was stopped or killed
)

// Job is the result of AwaitScript.
type Job struct {
	State JobState
	Task  Task
	// Done of the Total packages are downloaded or installed.
	Done, Total int
	Exit        int
	// Failure is the cause in one line, and Output the end of the log. Both are set only for a job that has failed.
	Failure, Output string
	// NewSettings are the packages' versions of configuration files that a person had changed.
	NewSettings []string
}

// ParseJob reads the output of AwaitScript.
func ParseJob(out []byte) (Job, error) {
	o, err := parseOutput(out, "installed", "none")
	if err != nil || o.has("none") {
		return Job{}, err
	}

	task, total, _ := strings.Cut(o.value("job"), " ")
	j := Job{Task: Task(task), Total: int(numberOrZero(total)), Exit: int(numberOrZero(o.value("exit")))}
	done := o.value("installed")
	if j.Task == Download {
		done = o.value("downloaded")
	}
	j.Done = min(int(numberOrZero(done)), j.Total)

	for line := range strings.Lines(o.value("settings")) {
		j.NewSettings = append(j.NewSettings, oneLine(line))
	}
	slices.Sort(j.NewSettings)

	switch log := o.text("log"); {
	case !o.has("settings"):
		j.State = Running
	case o.value("exit") == "":
		j.State = Interrupted
	case j.Exit == 0:
		j.State = Succeeded
	default:
		lines := strings.Split(withoutSecrets(log), "\n")
		j.State = Failed
		j.Failure = cmp.Or(repositoryFailure(log), failedPackage(log), firstError(log))
		j.Output = strings.Join(lines[max(0, len(lines)-10):], "\n")
	}
	return j, nil
}

// failedPackage names the first package that dpkg could not install, or returns "".
func failedPackage(log string) string {
	_, list, _ := strings.Cut(log, "Errors were encountered while processing:")
	if names := strings.Fields(list); len(names) > 0 {
		return "dpkg cannot install " + oneLine(names[0])
	}
	return ""
}
