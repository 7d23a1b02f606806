package human

import "regexp"

// storedHealth matches the health, and the name of the signal, that begin an observation in a guest's history.
var storedHealth = regexp.MustCompile(`^(healthy|booting|unwell|standby|unknown)( \([^)]*\))?(: |$)`)

// Seen rewrites an observation in a guest's history: "unwell (stopped): stopped: qmstop" becomes "unhealthy, stopped:
// qmstop". The first form is stored and sent, because scripts and older dashboards read it.
func Seen(text string) string {
	m := storedHealth.FindStringSubmatch(text)
	if m == nil {
		return text
	}
	health, reason := m[1], text[len(m[0]):]
	if health == "unwell" {
		health = "unhealthy"
	}
	if reason == "" {
		return health + m[2]
	}
	return health + ", " + reason
}
