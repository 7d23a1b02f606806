package verifytext

import (
	"cmp"
	"testing"
)

func TestLineIsChangedOnlyIfItMayQuoteACommand(t *testing.T) {
	for line, want := range map[string]string{
		"verify app on pve1: login hunter2: exit 1":                      "verify app on pve1: " + Failed,
		"verify the cluster for a through b on pve1: login hunter2":      "verify the cluster for a through b on pve1: " + Failed,
		"login hunter2, still after 2 min (timeouts.verify)":             Failed,
		"waiting for verify/pve1/app (login hunter2; it is tried again)": Failed,

		"verify app on pve1: guests.app.verify[0]: exit 1":               "",
		"k3s.verify[1]: exit 1; it is tried again":                       "",
		"verify app on pve1 was not started: pve1 is silent":             "",
		"verify app on pve1: cancelled, because the run was interrupted": "",
		"apt-get update: exit 100":                                       "",
	} {
		if got := RedactMessage(line); got != cmp.Or(want, line) {
			t.Errorf("%q became %q", line, got)
		}
	}
}
