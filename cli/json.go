package cli

import (
	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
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

// retainedDiskDoc is an old system disk of a guest.
type retainedDiskDoc struct {
	Guest   string  `json:"guest"`
	Host    string  `json:"host"`
	VMID    int32   `json:"vmid"`
	Storage string  `json:"storage"`
	Bytes   int64   `json:"bytes"`
	Until   *string `json:"until"`
	// Held says why the disk does not expire.
	Held string `json:"held,omitempty"`
	// Fixes is set only in a status.
	Fixes []fixDoc `json:"waysOut,omitempty"`
}

func retainedDiskJSON(k *homelabv1.KeptDisk) retainedDiskDoc {
	return retainedDiskDoc{k.GetGuest(), k.GetHost(), k.GetVmid(), k.GetStorage(), k.GetSizeBytes(), terminal.TimestampOrNull(k.GetUntil()), k.GetHeld(), fixesJSON(remediation.FromProtos(k.GetWaysOut()))}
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

// fixDoc is one fix in JSON. Each kind has only its own fields.
type fixDoc struct {
	Kind    string `json:"kind"`
	Purpose string `json:"purpose"`
	Because string `json:"because,omitempty"`
	// Args are the arguments of hlctl.
	Args  []string `json:"args,omitempty"`
	Host  string   `json:"host,omitempty"`
	Shell string   `json:"shell,omitempty"`
	Key   string   `json:"key,omitempty"`
	Value string   `json:"value,omitempty"`
	Until *string  `json:"until,omitempty"`
	Next  *fixDoc  `json:"next,omitempty"`
}

func fixesJSON(fixes []remediation.Fix) []fixDoc {
	docs := []fixDoc{}
	for _, w := range fixes {
		docs = append(docs, fixJSON(w))
	}
	return docs
}

func fixJSON(w remediation.Fix) fixDoc {
	doc := fixDoc{
		Kind: human.Word(w.Kind, "WAY_KIND_"), Purpose: w.Purpose, Because: w.Because, Args: w.Argv(),
		Host: w.Host, Shell: w.Shell, Key: w.Key, Value: w.Value, Until: terminal.TimeOrNull(w.Until),
	}
	if w.Next != nil {
		doc.Next = new(fixJSON(*w.Next))
	}
	return doc
}
