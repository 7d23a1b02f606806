package packages

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/homeiac/homelab/internal/k3s"
)

// RefreshScript downloads the lists of packages. It does nothing if the machine's repositories are those of an earlier
// Refresh. repositories may be empty.
func RefreshScript(proxy k3s.Proxy, repositories string) string {
	return proxy.Export() + joinScripts([]string{"refresh"}, repositories)
}

// Refresh is the result of RefreshScript.
type Refresh struct {
	// Failure says in one line why the lists are not new. It is empty if they are.
	Failure string
	// Locked is true if another program refreshes the lists. apt does not wait for that lock.
	Locked bool
	// Repositories is the digest of the repositories whose lists were downloaded; empty if none were.
	Repositories string
}

// ParseRefresh reads the output of RefreshScript.
func ParseRefresh(out []byte) (Refresh, error) {
	o, err := parseOutput(out, "repositories", "recent")
	switch text := o.text("refresh"); {
	case err != nil:
		return Refresh{}, err
	case o["refresh"].Exit == 0:
		return Refresh{Repositories: o.value("repositories")}, nil
	case strings.Contains(text, "Could not get lock"):
		return Refresh{Locked: true, Failure: "another program has locked the package lists: " + firstError(text)}, nil
	case repositoryFailure(text) != "":
		return Refresh{Failure: repositoryFailure(text)}, nil
	default:
		return Refresh{Failure: "the package lists cannot be refreshed: " + firstError(text)}, nil
	}
}

var (
	aptFetch      = regexp.MustCompile(`(?m)^[EW]: Failed to fetch (\S+) +(.*?)(?: \[IP: .*\])?$`)
	belowBase     = regexp.MustCompile(`/(dists/|pool/|\./|(In)?Release$).*`)
	dnfRepository = regexp.MustCompile(`Errors during downloading metadata for repository '([^']+)':\n +- (.*)`)
	errorLine     = regexp.MustCompile(`(?m)^(?:E|Error): *\n? *(.+)$`)
)

// repositoryFailure names the first repository that failed in the output of apt or dnf, with the cause. It returns "" if
// none did.
func repositoryFailure(text string) string {
	if m := dnfRepository.FindStringSubmatch(text); m != nil {
		return fmt.Sprintf("repository %s fails: %s", oneLine(m[1]), oneLine(m[2]))
	}
	m := aptFetch.FindStringSubmatch(text)
	if m == nil {
		return ""
	}
	repository := belowBase.ReplaceAllString(oneLine(m[1]), "")
	cause := oneLine(m[2])
	if strings.Contains(repository, "://enterprise.proxmox.com/") && strings.HasPrefix(cause, "401") {
		cause += "; it needs a subscription: add one, or switch to the no-subscription repository (in Proxmox: Updates, Repositories)"
	}
	return fmt.Sprintf("repository %s fails: %s", repository, cause)
}

// firstError returns the first error in the output of apt or dnf, or else its last line.
func firstError(text string) string {
	if m := errorLine.FindStringSubmatch(text); m != nil {
		return oneLine(m[1])
	}
	return oneLine(text[strings.LastIndexByte(text, '\n')+1:])
}
