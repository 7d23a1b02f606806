package blocker

import (
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Because returns ": " and the fact's reason, or "" if the fact has no reason.
func Because(f *homelabv1.Fact) string {
	if r := f.GetReason(); r != "" {
		return ": " + r
	}
	return ""
}

// CauseOf returns the cause of a fact. Older agents do not set Fact.cause, so CauseOf then derives it from the
// text of the reason.
func CauseOf(f *homelabv1.Fact) homelabv1.Cause {
	if c := f.GetCause(); c != homelabv1.Cause_CAUSE_UNSPECIFIED {
		return c
	}
	for _, old := range []struct {
		says  func(s, text string) bool
		text  string
		cause homelabv1.Cause
	}{
		{strings.HasPrefix, "cloud-init failed", homelabv1.Cause_CAUSE_CLOUD_INIT_FAILED},
		{strings.HasPrefix, "on network ", homelabv1.Cause_CAUSE_WRONG_ADDRESS},
		{strings.HasPrefix, "its hostname is ", homelabv1.Cause_CAUSE_WRONG_ADDRESS},
		{strings.Contains, "NodeStatusUnknown", homelabv1.Cause_CAUSE_KUBELET_SILENT},
	} {
		if old.says(f.GetReason(), old.text) {
			return old.cause
		}
	}
	return homelabv1.Cause_CAUSE_OTHER
}
