package k3s

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// FailureKind classifies a failed install or join.
type FailureKind string

// The failure kinds. FailureOther means that no rule matched.
const (
	FailureCA            FailureKind = "ca"             // the token belongs to another cluster
	FailureToken         FailureKind = "token"          // the token was refused
	FailurePasswords     FailureKind = "passwords"      // the server's file cred/passwd differs from the datastore
	FailureNodePassword  FailureKind = "node-password"  // the cluster has another password for that Node name
	FailureDuplicateName FailureKind = "duplicate-name" // an etcd member of that name exists
	FailureLearners      FailureKind = "learners"       // another server is joining
	FailureUnhealthy     FailureKind = "unhealthy"      // the cluster's etcd has no quorum
	FailureRemoved       FailureKind = "removed"        // the server's own etcd member was removed
	FailureLogLost       FailureKind = "log-lost"       // etcd's data is older than the cluster knows it to be
	FailureConfig        FailureKind = "config"         // the settings are invalid, or differ from the other servers'
	FailurePeers         FailureKind = "peers"          // the other servers' etcd does not answer
	FailureUnreachable   FailureKind = "unreachable"    // the server does not answer
	FailureSlow          FailureKind = "slow"           // a controller could not renew its lease in time
	FailureClock         FailureKind = "clock"          // a certificate is expired or not yet valid
	FailureDownload      FailureKind = "download"       // the binary could not be downloaded
	FailureChecksum      FailureKind = "checksum"       // the binary has the wrong checksum
	FailureSystem        FailureKind = "system"         // the guest lacks a prerequisite of k3s
	FailureSetup         FailureKind = "setup"          // we called the install script incorrectly
	FailureOther         FailureKind = "other"
)

// Permanent reports whether a retry would fail too, because the Spec, the image or the cluster must
// change first.
func (k FailureKind) Permanent() bool {
	return slices.Contains([]FailureKind{FailureCA, FailureToken, FailurePasswords, FailureConfig, FailureSystem, FailureSetup}, k)
}

// FailureContext holds the names to insert into a Failure's text. Server may be empty.
type FailureContext struct {
	Guest  string // the joining guest's name in the Spec
	Node   string // that guest's Node name
	Server string // a guest that is a healthy server
	// JoinsNothing is true if the node is not joining through another server now.
	JoinsNothing bool
}

// A Failure explains to the user why an install or join failed.
type Failure struct {
	Kind   FailureKind
	Reason string          // the cause in plain words
	Line   string          // the log line that shows the cause; may be empty
	Next   remediation.Fix // the command to run next
}

// failureRule recognizes one failure in the output of k3s or its install script.
type failureRule struct {
	texts  []string // any one of these matches, ignoring case
	kind   FailureKind
	reason string
	next   remediation.Fix // {guest}, {node} and {server} are substituted
}

var (
	nextNode   = remediation.InGuest("{server}", "next", "sudo k3s kubectl get node {node}")
	nextLogs   = remediation.K3sLogs.To("next", "{guest}")
	nextStatus = remediation.K3sStatus.To("next")
	nextMember = remediation.K3sMembers.To("next")
)

// failureRules are ordered from specific to general, because k3s often prints the specific reason after a
// general one on the same line ("server is not ready: not authorized").
var failureRules = []failureRule{
	{
		texts: []string{"was the raft log corrupted, truncated, or lost"}, kind: FailureLogLost,
		reason: "the server's etcd data is older than the cluster expects, for example after its VM was restored",
		next:   remediation.Apply.To("next"),
	},
	{
		texts: []string{"critical configuration mismatched"}, kind: FailureConfig,
		reason: "a setting that must be the same on all servers differs (k3s.config in the Spec)",
		next:   nextStatus,
	},
	{
		texts: []string{"critical configuration value mismatch"}, kind: FailureConfig,
		reason: "a setting that must be the same on all servers differs (k3s.config in the Spec)",
		next:   nextStatus,
	},
	{
		texts: []string{"failed to parse kubelet flag"}, kind: FailureConfig,
		reason: "the kubelet rejects a flag; correct kubelet-arg in the Spec",
		next:   remediation.Apply.To("next"),
	},
	{
		texts: []string{"encrypted with different token"}, kind: FailureToken,
		reason: "the node has an old token: " + TokenPath + " needs the token from " + ServerToken + " on the server where k3s token rotate ran",
		next:   nextStatus,
	},
	{
		texts: []string{"cred/passwd newer than datastore"}, kind: FailurePasswords,
		reason: "the server once started with a token or an agent token that differs from the cluster's", next: nextLogs,
	},
	{
		texts: []string{"token ca hash does not match the cluster ca certificate hash"}, kind: FailureCA,
		reason: "the token belongs to a different cluster than the server that responded", next: nextStatus,
	},
	{
		texts: []string{"node password rejected"}, kind: FailureNodePassword,
		reason: "the cluster still has a node named {node} from another VM; remove that node and its node password first",
		next:   nextNode,
	},
	{
		texts: []string{"duplicate node name found"}, kind: FailureDuplicateName,
		reason: "etcd still has a member named {node}, which must be removed first", next: nextMember,
	},
	{
		texts: []string{"cannot fetch cluster info from peer urls"}, kind: FailurePeers,
		reason: "etcd on the other servers does not respond; ports 2379 and 2380 must be open between all servers",
		next:   nextMember,
	},
	{
		texts: []string{"too many learner members"}, kind: FailureLearners,
		reason: "another server is joining: servers join one at a time", next: nextMember,
	},
	{
		texts:  []string{"etcdserver: unhealthy cluster", "etcdserver: no leader", "etcdserver: rpc not supported for learner"},
		kind:   FailureUnhealthy,
		reason: "the cluster's etcd is not healthy: a stale member or a lost quorum", next: nextMember,
	},
	{
		texts: []string{"this member has been permanently removed from the cluster", "this node has been removed from the cluster", "the member has been permanently removed"},
		kind:  FailureRemoved, reason: "the server was removed from etcd while it was running", next: nextMember,
	},
	{
		texts: []string{"certificate has expired or is not yet valid", "x509: certificate is not yet valid"},
		kind:  FailureClock, reason: "a certificate is not valid at this time: the clocks differ",
		next: remediation.InGuest("{guest}", "next", "date"),
	},
	{
		texts: []string{"401 unauthorized", "403 forbidden", "not authorized", "invalid token format", "failed to normalize server token"},
		kind:  FailureToken, reason: "the token was refused", next: nextStatus,
	},
	{
		texts: []string{"download sha256 does not match"}, kind: FailureChecksum,
		reason: "the downloaded k3s does not match its checksum",
		next:   remediation.Apply.To("next", "-f", "homelab.yaml"),
	},
	{
		texts: []string{"can not find curl or wget for downloading files"}, kind: FailureSystem,
		reason: "the guest has neither curl nor wget; add one of them to the image, or set k3s.source.binary",
		next:   remediation.Validate.To("next", "-f", "homelab.yaml"),
	},
	{
		texts:  []string{"[error]  download failed", "could not resolve host", "failed to download"},
		kind:   FailureDownload,
		reason: "k3s could not be downloaded: the guest has no internet access, or the version does not exist",
		next:   remediation.InGuest("{guest}", "next", "curl -sSI https://github.com/k3s-io/k3s/releases"),
	},
	{
		texts: []string{"can not find systemd or openrc"}, kind: FailureSystem,
		reason: "the guest has neither systemd nor openrc", next: nextLogs,
	},
	{
		texts: []string{"unsupported architecture"}, kind: FailureSystem,
		reason: "k3s is not available for the guest's architecture", next: nextLogs,
	},
	{
		texts: []string{"no default routes found", "unable to select an ip from default routes"},
		kind:  FailureSystem, reason: "the guest has no default route",
		next: remediation.InGuest("{guest}", "next", "ip route"),
	},
	{
		texts: []string{"executable k3s binary not found at"}, kind: FailureSetup,
		reason: "the k3s binary is missing in the guest",
		next:   remediation.InGuest("{guest}", "next", "ls -l /usr/local/bin"),
	},
	{
		texts: []string{"only https:// urls are supported for k3s_url", "defaulted k3s exec command to 'agent'", "invalid characters for system name"},
		kind:  FailureSetup, reason: "the install script rejected its arguments", next: nextLogs,
	},
	{
		texts: []string{"leaderelection lost", "leader election lost"}, kind: FailureSlow,
		reason: "k3s lost its leader election, which usually means a slow disk or an overloaded host", next: nextLogs,
	},
	// etcd prints this at every shutdown, not only after its member was removed.
	{
		texts: []string{"etcdserver: server stopped"}, kind: FailureUnhealthy, reason: "etcd stopped on this server",
		next: nextLogs,
	},
	{
		texts: []string{"server is not ready", "connection refused", "no route to host", "i/o timeout", "context deadline exceeded", "failed to get ca certs"},
		kind:  FailureUnreachable, reason: "the server used for joining does not respond", next: nextStatus,
	},
}

// ClassifyFailure diagnoses a failed join from the install script's output and the unit's journal. systemd
// keeps restarting k3s, so ClassifyFailure uses the latest start that gives a reason.
// Without any, the result is FailureOther with the last line that looks like an error.
func ClassifyFailure(text string, w FailureContext) Failure {
	all := splitByStart(text)
	for _, sure := range []bool{true, false} {
		for _, lines := range slices.Backward(all) {
			if f, ok := matchFailure(lines, w, sure); ok {
				return f
			}
		}
	}

	f := Failure{Kind: FailureOther, Reason: "k3s did not start", Next: w.fillArgs(nextLogs)}
	for _, lines := range slices.Backward(all) {
		f.Line = lastError(lines)
		if f.Line != "" {
			return f
		}
	}

	const emptyJournal = "-- No entries --"
	f.Line = shortenAndMask(lastNonBlankLine(strings.Split(strings.ReplaceAll(text, emptyJournal, ""), "\n")))
	return f
}

// ClassifyJournal diagnoses a failure from the journal of the unit's latest start. ok is false if
// no rule matches.
func ClassifyJournal(journal string, w FailureContext) (f Failure, ok bool) {
	all := splitByStart(journal)
	if f, ok = matchFailure(all[len(all)-1], w, true); ok {
		return f, f.Kind != FailureOther
	}
	return matchFailure(all[len(all)-1], w, false)
}

// LostEtcdLog reports whether one of the last two starts in the journal ended because etcd's log was too short. The
// latest start may not have got that far yet.
func LostEtcdLog(journal string) bool {
	all := splitByStart(journal)
	f, _ := matchFailure(slices.Concat(all[max(0, len(all)-2):]...), FailureContext{}, true)
	return f.Kind == FailureLogLost
}

// splitByStart splits a journal into one list of lines per start, at systemd's "Starting k3s.service -
// Lightweight Kubernetes..." (older versions omit the unit's name).
func splitByStart(text string) [][]string {
	all := [][]string{nil}
	for line := range strings.SplitSeq(text, "\n") {
		if strings.HasPrefix(line, "Starting ") && strings.HasSuffix(strings.TrimSpace(line), "Lightweight Kubernetes...") {
			all = append(all, nil)
		}
		all[len(all)-1] = append(all[len(all)-1], line)
	}
	return all
}

// ending matches the lines with which k3s, one of its parts or its install script gives up. k3s goes on logging after them.
var ending = regexp.MustCompile(`level=(fatal|panic)|"level":"(fatal|panic)"|Shutdown request received|^panic: |^F\d{4} |^\[ERROR\]|` +
	`failed to parse kubelet flag|raft log corrupted|leader ?election lost|has been (permanently )?removed from the cluster`)

func endingLines(lines []string) []string {
	return xslices.Without(lines, func(line string) bool { return !ending.MatchString(line) || isConsequence(line) })
}

// EndingLine returns the line of an output with which the program gave up, or "".
func EndingLine(output string) string {
	return shortenAndMask(cmp.Or(endingLines(strings.Split(output, "\n"))...))
}

// matchFailure explains one start. If a line has ended it, no other line decides. Otherwise, sure ignores the errors that also
// appear in a start that succeeds.
func matchFailure(lines []string, w FailureContext, sure bool) (Failure, bool) {
	ends := endingLines(lines)
	if len(ends) == 0 {
		return matchRules(lines, w, func(kind FailureKind) bool { return !sure || (kind != FailureUnreachable && kind != FailureUnhealthy) })
	}

	f, ok := matchRules(ends, w, func(FailureKind) bool { return true })
	if !ok {
		return Failure{Kind: FailureOther, Reason: "k3s did not start", Line: shortenAndMask(ends[0]), Next: w.fillArgs(nextLogs)}, true
	}
	if f.Kind == FailureConfig { // an earlier line names the setting
		return matchRules(lines, w, func(kind FailureKind) bool { return kind == FailureConfig })
	}
	return f, true
}

// matchRules matches lines against the rules of some kinds, most specific first.
func matchRules(lines []string, w FailureContext, counts func(FailureKind) bool) (Failure, bool) {
	for _, r := range failureRules {
		if !counts(r.kind) || (r.kind == FailureUnreachable && w.JoinsNothing) {
			continue
		}

		for _, line := range slices.Backward(lines) {
			lower := strings.ToLower(line)
			// Ignore this line: a joining server logs it while its own etcd starts (k3s v1.36.3).
			if strings.Contains(lower, "failed to check local etcd status") {
				continue
			}

			if slices.ContainsFunc(r.texts, func(t string) bool { return strings.Contains(lower, t) }) {
				return Failure{Kind: r.kind, Reason: w.fill(r.reason), Line: shortenAndMask(line), Next: w.fillArgs(r.next)}, true
			}
		}
	}
	return Failure{}, false
}

// consequences are errors that a program logs while it exits. The real cause is in an earlier line.
var consequences = []string{"use of closed network connection", "context canceled", "failed with result", "see \"systemctl status"}

func isConsequence(line string) bool {
	return slices.ContainsFunc(consequences, func(text string) bool { return strings.Contains(strings.ToLower(line), text) })
}

// lastError returns the last line that looks like an error and is not only a consequence.
func lastError(lines []string) string {
	for _, line := range slices.Backward(lines) {
		lower := strings.ToLower(line)
		in := func(t string) bool { return strings.Contains(lower, t) }
		if slices.ContainsFunc([]string{"fatal", "error", "failed: ", ": cannot "}, in) && !isConsequence(line) {
			return shortenAndMask(line)
		}
	}
	return ""
}

func lastNonBlankLine(lines []string) string {
	for _, line := range slices.Backward(lines) {
		if strings.TrimSpace(line) != "" {
			return line
		}
	}
	return ""
}

// Error returns the failure with the command to type next.
func (f Failure) Error() string {
	text := f.Reason
	if f.Line != "" {
		text += "\n  " + f.Line
	}
	return fmt.Sprintf("%s\n  %v", text, f.Next)
}

// Fixes implements remediation.Error.
func (f Failure) Fixes() []remediation.Fix { return []remediation.Fix{f.Next} }

func (c FailureContext) fillArgs(fix remediation.Fix) remediation.Fix {
	fix.Args = slices.Clone(fix.Args)
	for i, arg := range fix.Args {
		fix.Args[i] = c.fill(arg)
	}
	return fix
}

func (c FailureContext) fill(s string) string {
	server := c.Server
	if server == "" {
		server = "SERVER"
	}
	return strings.NewReplacer("{guest}", c.Guest, "{node}", c.Node, "{server}", server).Replace(s)
}

// shortenAndMask shortens a line to 300 characters, and masks tokens in it.
func shortenAndMask(line string) string {
	line = maskTokens(strings.TrimSpace(line))
	if runes := []rune(line); len(runes) > 300 {
		return string(runes[:300]) + "…"
	}
	return line
}

// maskTokens masks full tokens. k3s does not print them, but a proxy or a user's script can.
func maskTokens(s string) string {
	for at := 0; ; {
		i := strings.Index(s[at:], "K10")
		if i < 0 {
			return s
		}

		at += i
		end := at
		for end < len(s) && !strings.ContainsRune(" \t\"'`,;", rune(s[end])) {
			end++
		}
		if strings.Contains(s[at:end], "::") {
			s = s[:at] + hidden + s[end:]
		}

		at += len(hidden)
		if at > len(s) {
			return s
		}
	}
}
