package k3s

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/text/human"
)

// We read cloud-init's status files directly. Its status command reads the same files, but is a
// Python program that takes seconds in a busy guest.
const (
	cloudInitStatus = "/run/cloud-init/status.json"
	// cloudInitResult is written at the end of the last stage, and removed at each boot.
	cloudInitResult = "/run/cloud-init/result.json"

	// The systemd generator writes cloudInitDisabled whenever cloud-init is disabled. Users create
	// cloudInitOff to disable it.
	cloudInitDisabled = "/run/cloud-init/disabled"
	cloudInitOff      = "/etc/cloud/cloud-init.disabled"
	cloudInitConfig   = "/etc/cloud"
	cloudInitProgram  = "/usr/bin/cloud-init"
	// cloudInitOnce is written by a module that runs once per instance, after the user's commands.
	// boot-finished does not help, because it is removed at each boot.
	cloudInitOnce = "/var/lib/cloud/instance/sem/config_ssh_authkey_fingerprints"
)

var cloudInitFiles = []string{cloudInitDisabled, cloudInitOff, cloudInitConfig, cloudInitProgram, cloudInitOnce}

// cloudInitChecks reads the status last. If cloud-init ends during the probe, a status from before the other files would lack
// the errors and the start of the last stage, and a failed first boot would count as a success.
var cloudInitChecks = fileCheckSection("cloud-init-files", cloudInitFiles) +
	"section cloud-init-result 5 cat " + cloudInitResult + "\n" +
	"section cloud-init 5 cat " + cloudInitStatus + "\n"

// AwaitCloudInitScript waits up to two seconds for cloud-init to finish. It polls, because
// cloud-init sends no event; cloud-init status --wait polls the same file.
const AwaitCloudInitScript = `n=0
while [ $n -lt 20 ] && [ ! -e ` + cloudInitResult + ` ] && sleep 0.1; do n=$((n + 1)); done
`

// CloudInit is the state of cloud-init.
type CloudInit struct {
	Status string // done, running, error, disabled, not started, absent
	// Errors may be non-empty even if Status is done. cloud-init continued after those errors, and
	// calls that state degraded.
	Errors []string
	// DoneInEarlierBoot is true if cloud-init finished in an earlier boot of this instance, and this boot's
	// final stage has not started. That stage waits for all boot services, including k3s.
	DoneInEarlierBoot bool
}

// Done reports whether cloud-init has succeeded or is disabled. Degraded counts as success.
func (c CloudInit) Done() bool { return c.Status == "done" || c.Status == "disabled" }

// Failed reports whether cloud-init has failed.
func (c CloudInit) Failed() bool { return c.Status == "error" }

// String returns the status with each different error. After a failure, the errors stand alone.
func (c CloudInit) String() string {
	text := c.Status
	if c.Failed() && len(c.Errors) > 0 {
		text = ""
	}
	for _, more := range c.Errors {
		if !strings.Contains(text, more) {
			text = human.Join("; ", text, more)
		}
	}
	return text
}

// Absent reports whether the image lacks cloud-init.
func (c CloudInit) Absent() bool { return c.Status == "absent" }

// ciStage is one stage in status.json. Its times are seconds since boot or since 1970, and are null
// until the stage runs.
type ciStage struct {
	Start       *float64            `json:"start"`
	Finished    *float64            `json:"finished"`
	Errors      []string            `json:"errors"`
	Recoverable map[string][]string `json:"recoverable_errors"` // since 23.4
}

func readCloudInit(sections map[string]Section) Reading[CloudInit] {
	found := readPaths(sections, "cloud-init-files", cloudInitFiles)
	is := func(file string) bool { return found[file].Known && found[file].Value }
	isNot := func(file string) bool { return found[file].Known && !found[file].Value }
	if is(cloudInitDisabled) || is(cloudInitOff) {
		return known(CloudInit{Status: "disabled"})
	}

	text, reason := readSection(sections, "cloud-init", 0)
	if reason != "" {
		switch s := sections["cloud-init"]; {
		case s.Exit != 1 || !strings.Contains(s.Text, "No such file or directory"):
			return unknown[CloudInit](reason)
		case isNot(cloudInitProgram) && isNot(cloudInitConfig):
			return known(CloudInit{Status: "absent"})
		}
		return known(CloudInit{Status: "not started", DoneInEarlierBoot: is(cloudInitOnce)})
	}

	var status struct {
		V1 struct {
			Local  ciStage `json:"init-local"`
			Init   ciStage `json:"init"`
			Config ciStage `json:"modules-config"`
			Final  ciStage `json:"modules-final"`
		} `json:"v1"`
	}
	if err := decodeJSON(text, &status); err != nil {
		return unknown[CloudInit]("cloud-init: its status file cannot be read: " + err.Error())
	}

	v1 := status.V1
	c := CloudInit{Status: "running"}
	failed := false
	for _, stage := range []ciStage{v1.Local, v1.Init, v1.Config, v1.Final} {
		for _, e := range stage.Errors {
			c.Errors = append(c.Errors, plainModuleError(e))
		}
		failed = failed || len(stage.Errors) > 0
		for _, level := range slices.Sorted(keysOf(stage.Recoverable)) {
			c.Errors = append(c.Errors, stage.Recoverable[level]...)
		}
	}

	result, ended := sections["cloud-init-result"]
	switch {
	case !ended || result.Reason != "" || result.Exit == 124 || result.Exit == 137:
		return unknown[CloudInit]("cloud-init-result: " + cmp.Or(result.Reason, "no response in time"))
	case result.Exit != 0:
		c.DoneInEarlierBoot = is(cloudInitOnce) && v1.Final.Start == nil
	case failed:
		c.Status = "error"
	default:
		c.Status = "done"
	}
	return known(c)
}

// moduleError matches the Python tuple in which cloud-init records a module's exception: ('NAME', SomeError("MESSAGE")).
var moduleError = regexp.MustCompile(`(?s)^\('([\w-]+)', \w+\(["'](.*)["'],?\)\)$`)

var pythonEscapes = strings.NewReplacer(`\n`, " ", `\'`, "'", `\\`, `\`)

// plainModuleError returns an error of cloud-init without Python's syntax.
func plainModuleError(text string) string {
	m := moduleError.FindStringSubmatch(text)
	if m == nil {
		return text
	}
	return "module " + m[1] + ": " + pythonEscapes.Replace(m[2])
}

func keysOf[V any](m map[string]V) func(func(string) bool) {
	return func(yield func(string) bool) {
		for k := range m {
			if !yield(k) {
				return
			}
		}
	}
}
