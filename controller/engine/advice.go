package engine

import (
	"slices"
	"strconv"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

// describeFailure says what failed where, the cause, and what to do next.
func (r *run) describeFailure(s *homelabv1.Step, err error) remediation.Text {
	text := remediation.Textf("%s: %v", action.Describe(s), err)
	repairFollows := slices.Contains(r.repairs, s.GetGuest())
	if len(text.Fixes) > 0 || repairFollows {
		return text
	}

	// An apply does not repeat an operation, but it finishes a join. The same command may be a restore, which would begin again.
	retry := remediation.Apply.To("then")
	if r.req.Options.Op != nil && !action.Of(s.GetAction()).Joins {
		retry = remediation.Manual("then run the same command again")
	}
	advise := func(guestProbe remediation.Fix, first string) remediation.Text {
		return remediation.Textf("%v\n  %v; %v", text, guestProbe, remediation.Manual(first).FollowedBy(retry))
	}

	switch errdefs.KindOf(err) {
	case errdefs.ErrUnavailable:
		if s.GetAction() == homelabv1.Action_ACTION_FETCH {
			check := "check that " + s.GetHost() + " is online and can reach that address (DNS server, gateway, and HTTPS_PROXY in the environment of hl-agent)"
			return remediation.Textf("%v\n  %v", text, remediation.Manual(check).FollowedBy(retry))
		}
		return advise(remediation.Status.To("to see what is unavailable"), "wait until it is available")
	case errdefs.ErrBusy:
		return advise(remediation.Status.To("to see what is running"), "wait for it to finish")
	case "":
		return advise(r.showRunFix("for the details"), "fix the cause")
	default:
		return remediation.Textf("%v\n  %v", text, remediation.Manual("fix the cause").FollowedBy(retry))
	}
}

func (r *run) showRunFix(purpose string) remediation.Fix {
	return remediation.ShowRun.To(purpose, strconv.FormatInt(r.number, 10))
}
