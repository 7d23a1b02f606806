package k3s

import "strings"

// GuestAgentPending is a file that exists in a new guest until the QEMU guest agent is installed. It holds the error of the
// last attempt.
const GuestAgentPending = "/var/lib/hl/guest-agent-pending"

const guestAgentCheck = "[ ! -e " + GuestAgentPending + " ] || section guest-agent 5 tail -c 300 " + GuestAgentPending + "\n"

// GuestAgentInstall is the state of the installation of the QEMU guest agent.
type GuestAgentInstall struct {
	Pending bool
	Failure string // of the last attempt; "" if none has failed
}

func readGuestAgent(sections map[string]Section) GuestAgentInstall {
	text, reason := readSection(sections, "guest-agent", 0)
	if reason != "" {
		return GuestAgentInstall{}
	}
	return GuestAgentInstall{Pending: true, Failure: strings.ToValidUTF8(text, "")}
}
