package show

import (
	"encoding/json"
	"io"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/text/human"
)

// JSONLines prints one event on each line, and then the summary. In YAML, each line is a document of its own.
type JSONLines struct {
	Out   io.Writer
	YAML  bool
	state *RunState // nil if the plan is unknown
}

// PrintDoc prints one document.
func (j *JSONLines) PrintDoc(v any) {
	if j.YAML {
		_, _ = io.WriteString(j.Out, "--- ")
	}
	enc := json.NewEncoder(j.Out)
	enc.SetEscapeHTML(false)
	// Encoding these types cannot fail, and a closed output is no reason to stop following the run.
	_ = enc.Encode(v)
}

// eventDoc is one event in JSON.
type eventDoc struct {
	Time    *string  `json:"time"`
	Run     int64    `json:"run"`
	Kind    string   `json:"kind"`
	Step    string   `json:"step"`
	Guest   string   `json:"guest"`
	Host    string   `json:"host"`
	Phase   string   `json:"phase"`
	Text    string   `json:"text"`
	Note    string   `json:"note"`
	Call    *callDoc `json:"call"`
	Seconds *float64 `json:"seconds"`
	Timeout *float64 `json:"limitSeconds"`
	// Impacts are those of the plan, in the event that starts its run.
	Impacts  []ImpactDoc   `json:"impacts,omitempty"`
	Evidence []evidenceDoc `json:"evidence,omitempty"`
}

type evidenceDoc struct {
	Title string `json:"title"`
	Text  string `json:"text"`
}

type callDoc struct {
	Program  string   `json:"program"`
	Args     []string `json:"args"`
	Exit     int32    `json:"exit"`
	Seconds  float64  `json:"seconds"`
	Mutating bool     `json:"mutating"`
	Error    string   `json:"error"`
}

func eventJSON(e *homelabv1.Event) eventDoc {
	doc := eventDoc{
		Time: terminal.TimestampOrNull(e.GetTime()), Run: e.GetRun(), Kind: human.Word(e.GetKind(), "EVENT_KIND_"),
		Step: e.GetStep(), Guest: e.GetGuest(), Host: e.GetHost(), Phase: e.GetPhase(), Text: e.GetText(), Note: e.GetNote(),
	}
	if e.GetTook() != nil {
		s := Seconds(e.GetTook())
		doc.Seconds = &s
	}
	if e.GetLimit() != nil {
		s := Seconds(e.GetLimit())
		doc.Timeout = &s
	}
	for _, part := range e.GetEvidence() {
		doc.Evidence = append(doc.Evidence, evidenceDoc{part.GetTitle(), part.GetText()})
	}
	if c := e.GetCall(); c != nil {
		doc.Call = &callDoc{c.GetProgram(), terminal.EmptyIfNil(c.GetArgs()), c.GetExit(), Seconds(c.GetTook()), c.GetMutating(), c.GetError()}
	}
	return doc
}

// Seconds converts a duration for JSON, rounded to milliseconds.
func Seconds(d *durationpb.Duration) float64 {
	// Duration.Seconds adds two floats, which gives values such as 9.399000000000001.
	return float64(d.AsDuration().Round(time.Millisecond).Milliseconds()) / 1000
}

// SummaryDoc is the summary of a run in JSON. Its fields are a contract.
type SummaryDoc struct {
	Done          int32   `json:"done"`
	Failed        int32   `json:"failed"`
	Skipped       int32   `json:"skipped"`
	Refused       int32   `json:"refused"`
	Unchanged     int32   `json:"unchanged"`
	MutatingCalls int32   `json:"mutatingCalls"`
	Seconds       float64 `json:"seconds"`

	Overrides []OverrideDoc `json:"overrides,omitempty"`
	OnOneNode []CrowdedDoc  `json:"onOneNode,omitempty"`
}

// SummaryJSON converts the summary of a run for JSON.
func SummaryJSON(s *homelabv1.Summary) SummaryDoc {
	return SummaryDoc{
		s.GetDone(), s.GetFailed(), s.GetSkipped(), s.GetRefused(), s.GetUnchanged(),
		s.GetMutatingCalls(), Seconds(s.GetTook()), overridesJSON(s.GetOverrides()), crowdedJSON(s.GetReplicated()),
	}
}

// Close implements View.
func (j *JSONLines) Close() {}

// ShowEvent implements View.
func (j *JSONLines) ShowEvent(e *homelabv1.Event, _ bool) {
	doc := eventJSON(e)
	if j.state != nil && e.GetKind() == homelabv1.EventKind_EVENT_KIND_RUN_STARTED {
		doc.Impacts = ImpactsJSON(j.state.impacts)
	}
	j.PrintDoc(doc)
}

// ShowSummary implements View.
func (j *JSONLines) ShowSummary(s *homelabv1.Summary, _ time.Duration) {
	j.PrintDoc(map[string]SummaryDoc{"summary": SummaryJSON(s)})
}

// PackagesDoc is what an update does to a guest or a host, in JSON.
type PackagesDoc struct {
	Updates int32 `json:"updates"`
	// Names is set only in a plan.
	Names        []string `json:"names,omitempty"`
	Kernel       string   `json:"kernel"`
	Removals     []string `json:"removals"`
	RebootNeeded bool     `json:"rebootNeeded"`
}

// PackagesJSON converts packages for JSON. It returns nil if they are unknown.
func PackagesJSON(pk *homelabv1.Packages) *PackagesDoc {
	if !fact.IsYes(pk.GetKnown()) {
		return nil
	}
	return &PackagesDoc{pk.GetUpdates(), pk.GetNames(), pk.GetKernel(), terminal.EmptyIfNil(pk.GetRemovals()), pk.GetRebootNeeded() != ""}
}

// PowerWord returns the power state of a VM for JSON, or nil if it is unknown.
func PowerWord(p homelabv1.Power) *string {
	if p == homelabv1.Power_POWER_UNSPECIFIED {
		return nil
	}
	s := human.Word(p, "POWER_")
	return &s
}
