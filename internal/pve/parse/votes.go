package parse

import (
	"regexp"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

var (
	totalVotes   = regexp.MustCompile(`(?m)^Total votes: +(\d+)`)
	neededVotes  = regexp.MustCompile(`(?m)^Quorum: +(\d+)`)
	ownVotes     = regexp.MustCompile(`(?m)^ *\S+ +(\d+) .*\(local\)$`)
	qdeviceVotes = regexp.MustCompile(`(?m)^ *(?:0x)?0+ +(\d+) +Q[dD]evice`)
	qdeviceHost  = regexp.MustCompile(`(?m)^\s*net\s*\{[^}]*?^\s*host:\s*(\S+)`)
)

// Votes parses the output of corosync-quorumtool -s, which exits with 2 when there is no quorum.
func Votes(out string) *homelabv1.Votes {
	total := totalVotes.FindStringSubmatch(out)
	needed := neededVotes.FindStringSubmatch(out)
	own := ownVotes.FindStringSubmatch(out)
	if total == nil || needed == nil || own == nil {
		said, _, _ := strings.Cut(strings.TrimSpace(out), "\n")
		return &homelabv1.Votes{Known: fact.Unknownf("corosync-quorumtool -s shows no votes (%q)", said)}
	}
	votes := &homelabv1.Votes{Known: fact.Yes(""), Own: parseInt32(own[1], 0), Total: parseInt32(total[1], 0), Needed: parseInt32(needed[1], 0)}
	if m := qdeviceVotes.FindStringSubmatch(out); m != nil {
		votes.Qdevice = parseInt32(m[1], 0)
	}
	return votes
}

// QDevice returns the name or the address of the QDevice in corosync.conf, or "".
func QDevice(text []byte) string {
	if m := qdeviceHost.FindSubmatch(text); m != nil {
		return string(m[1])
	}
	return ""
}
