package cli

import (
	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

func numberOrNull[N int32 | int64](n N) *N {
	if n == 0 {
		return nil
	}
	return &n
}

// truthOrNull returns nil for an unknown fact.
func truthOrNull(f *homelabv1.Fact) *bool {
	switch f.GetTruth() {
	case homelabv1.Truth_TRUTH_YES, homelabv1.Truth_TRUTH_NO:
		yes := f.GetTruth() == homelabv1.Truth_TRUTH_YES
		return &yes
	}
	return nil
}

type diskDoc struct {
	Slot    string `json:"slot"`
	Storage string `json:"storage"`
	Bytes   *int64 `json:"bytes"`
}

// keptDoc is an old system disk of a guest.
type keptDoc struct {
	Guest   string  `json:"guest"`
	Host    string  `json:"host"`
	VMID    int32   `json:"vmid"`
	Storage string  `json:"storage"`
	Bytes   int64   `json:"bytes"`
	Until   *string `json:"until"`
	// WaysOut is only in a status.
	WaysOut []wayDoc `json:"waysOut,omitempty"`
}

func keptJSON(k *homelabv1.KeptDisk) keptDoc {
	return keptDoc{k.GetGuest(), k.GetHost(), k.GetVmid(), k.GetStorage(), k.GetSizeBytes(), terminal.TimeOrNull(terminal.Time(k.GetUntil())), waysJSON(remediation.Of(k.GetWaysOut()))}
}

// unknownDoc is a host that could not be asked, with the reason.
type unknownDoc struct {
	Host   string `json:"host"`
	Reason string `json:"reason"`
}

func unknownJSON(notes []*homelabv1.Note) []unknownDoc {
	docs := []unknownDoc{}
	for _, n := range notes {
		docs = append(docs, unknownDoc{n.GetHost(), n.GetText()})
	}
	return docs
}
