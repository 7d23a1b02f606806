package guest

import (
	_ "embed"
	"strings"

	"github.com/homeiac/homelab/internal/sh"
)

// authorizeOne adds the key $1 to the authorized_keys of the user who runs it, who then
// owns the files, and leaves alone what is there. sshd ignores a file that others can
// write.
//
//go:embed scripts/authorize.sh
var authorizeOne string

// AuthorizeScript lets the agent's key into a guest, as the first of the users who exists
// and may become root without a password, else as root, and prints as whom.
func (k *Keys) AuthorizeScript(users ...string) string {
	add := "sh -c " + sh.Quote(authorizeOne) + " sh " + sh.Quote(line(k.agent.PublicKey()))
	var b strings.Builder
	for _, user := range users {
		if user == "" || user == "root" {
			continue
		}
		as := "sudo -n -H -u " + sh.Quote(user) + " "
		b.WriteString("if " + as + "sudo -n true 2>/dev/null; then " + as + add + " && echo " + sh.Quote(user) + "; exit; fi\n")
	}
	b.WriteString("export HOME=/root\n" + add + " && echo root\n")
	return b.String()
}
