// Package fact creates and reads Facts. A Fact records that a statement is true, false or unknown,
// with the reason. A missing Fact is unknown.
package fact

import (
	"fmt"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// IsYes reports whether the fact is known to be true.
func IsYes(f *homelabv1.Fact) bool { return f.GetTruth() == homelabv1.Truth_TRUTH_YES }

// IsNo reports whether the fact is known to be false.
func IsNo(f *homelabv1.Fact) bool { return f.GetTruth() == homelabv1.Truth_TRUTH_NO }

// IsUnknown reports whether the fact is unknown or missing.
func IsUnknown(f *homelabv1.Fact) bool { return !IsYes(f) && !IsNo(f) }

// Yes returns a true Fact. The reason may be empty.
func Yes(reason string) *homelabv1.Fact {
	return &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_YES, Reason: reason}
}

// No returns a false Fact.
func No(reason string) *homelabv1.Fact {
	return &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_NO, Reason: reason}
}

// Nof is like No, but formats the reason.
func Nof(format string, args ...any) *homelabv1.Fact { return No(fmt.Sprintf(format, args...)) }

// Unknown returns a Fact that could not be checked.
func Unknown(reason string) *homelabv1.Fact {
	return &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_UNKNOWN, Reason: reason}
}

// Unknownf is like Unknown, but formats the reason.
func Unknownf(format string, args ...any) *homelabv1.Fact {
	return Unknown(fmt.Sprintf(format, args...))
}
