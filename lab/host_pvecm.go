package lab

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/homeiac/homelab/lab/pve"
)

// runPvecm implements the two commands with which a cluster continues without a lost node.
func (l *Lab) runPvecm(h *pve.Host, verb, arg string) error {
	switch verb {
	case "expected":
		votes, err := strconv.Atoi(arg)
		if err != nil {
			return err
		}
		return h.ExpectVotes(votes)
	case "delnode":
		return errors.Join(h.DeleteNode(arg), l.refreshMembers())
	}
	return fmt.Errorf("the lab's hosts do not simulate: pvecm %s", verb)
}
