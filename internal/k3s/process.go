package k3s

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Without a kubelet, a Node keeps its last status (Ready, and its version) for up to a minute. An
// etcd snapshot preserves that status too. This file decides whether a status comes from the k3s
// process that runs in the guest now. A kubelet timestamps its reports with its guest's clock, so
// only times from that clock are compared.

// Process describes the current k3s process in a guest. Its times come from the guest's clock.
type Process struct {
	Active       bool
	Started      time.Time // zero if k3s has not run since boot
	ActiveAt     time.Time // when k3s reported ready to systemd; the kubelet starts about then
	Now          time.Time
	BootID       string
	LeaseRenewed time.Time // last renewal of the Node's lease; zero if not read
}

// ProcessScript prints the Process of the role's unit, without the lease; see ParseProcess.
func ProcessScript(r Role) string {
	return prologue + FindUnits + "export TZ=UTC\n" +
		"section life 5 systemctl show -p ActiveState -p ExecMainStartTimestamp -p ActiveEnterTimestamp " + r.unitVariable() + "\n" +
		"section boot-id 2 cat /proc/sys/kernel/random/boot_id\nsection time 2 date +%s\nexit 0\n"
}

// ParseProcess reads the output of ProcessScript.
func ParseProcess(out []byte) (Process, error) {
	sections := ParseSections(out)
	var texts []string
	for _, name := range []string{"life", "boot-id", "time"} {
		text, reason := readSection(sections, name, 0)
		if reason != "" {
			return Process{}, errors.New(reason)
		}
		texts = append(texts, text)
	}

	seconds, err := strconv.ParseInt(texts[2], 10, 64)
	if err != nil {
		return Process{}, errors.New("unexpected output of date" + lastLine(texts[2]))
	}

	l := Process{BootID: texts[1], Now: time.Unix(seconds, 0)}
	for line := range strings.SplitSeq(texts[0], "\n") {
		key, value, _ := strings.Cut(line, "=")
		at, _ := time.Parse("Mon 2006-01-02 15:04:05 UTC", value) // empty if it never happened
		switch key {
		case "ActiveState":
			l.Active = value == "active"
		case "ExecMainStartTimestamp":
			l.Started = at
		case "ActiveEnterTimestamp":
			l.ActiveAt = at
		}
	}

	if l.Active && (l.Started.IsZero() || l.ActiveAt.IsZero()) {
		return Process{}, errors.New("unexpected output of systemctl" + lastLine(texts[0]))
	}
	return l, nil
}

// KubeletConfig is the kubeconfig that lets a worker read its own Node and lease.
const KubeletConfig = "/var/lib/rancher/k3s/agent/kubelet.kubeconfig"

// LeaseScript prints the lease of the guest's own Node; see ParseLease.
func LeaseScript(r Role, node string) string {
	script := scriptEnv + "timeout -k 1 5 k3s kubectl get --raw " + quote("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/"+node) + " --request-timeout=4s"
	if r == Agent {
		script += " --kubeconfig=" + KubeletConfig
	}
	return script + "\n"
}

// ParseLease reads the output of LeaseScript, and returns when the lease was renewed.
func ParseLease(out []byte) (time.Time, error) {
	var lease struct{ Spec struct{ RenewTime time.Time } }
	if err := decodeJSON(string(out), &lease); err != nil {
		return time.Time{}, fmt.Errorf("lease: %w", err)
	}
	return lease.Spec.RenewTime, nil
}

// statusPeriod is how often a kubelet refreshes its Node's status and renews its lease.
const statusPeriod = 10 * time.Second

// Reported reports whether a Node's status reflects this process: its kubelet either wrote the
// status, or has run long enough to correct it. Some kubelets do not rewrite a status that has not
// changed since before they started, so only their lease shows that they run.
func (l Process) Reported(n Node) bool {
	if !l.Active || n.BootID != l.BootID {
		return false
	}
	started := l.Started
	settled := l.ActiveAt.Add(statusPeriod)
	if l.ActiveAt.After(l.Now) { // the clock was set back since k3s started
		started = l.Now.Add(-statusPeriod)
		settled = l.Now.Add(-statusPeriod)
	}
	// Ignore times in the future: they predate a clock change, or come from another machine. The
	// extra second is there because Now is truncated to seconds.
	since := func(at, from time.Time) bool { return at.After(from) && at.Before(l.Now.Add(time.Second)) }
	return since(n.Heartbeat, started) || since(l.LeaseRenewed, settled)
}
