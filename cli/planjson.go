package cli

import (
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/present/outline"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// planDoc is a plan in JSON.
type planDoc struct {
	Digest    string        `json:"digest"`
	Steps     []stepDoc     `json:"steps"`
	Notes     []noteDoc     `json:"notes"`
	Decisions []decisionDoc `json:"decisions,omitempty"`
	// ByName are the guests whose destruction must be confirmed by name.
	ByName []string `json:"byName"`
	// Spec is set if the fleet has several Specs.
	Spec string `json:"spec,omitempty"`
	// SpecChange is set if the Spec differs from its stored version, or is new.
	SpecChange *specChangeDoc `json:"specChange,omitempty"`
	// Choices are the values that this plan assigns automatically to keys that a short Spec leaves open.
	Choices []choiceDoc `json:"choices,omitempty"`
	// Impacts say what each drain does to applications.
	Impacts []show.ImpactDoc `json:"impacts,omitempty"`
	// Next is what may follow under the same confirmation, such as the later phases of an update. It has no digest.
	Next *planDoc `json:"next,omitempty"`
	// Recreates are the outdated guests that are recreated afterwards. Their steps are not known yet.
	Recreates []string `json:"recreates,omitempty"`
}

type choiceDoc struct {
	Key    string `json:"key"` // its path in the Spec
	Value  string `json:"value"`
	Reason string `json:"reason"`
}

type specChangeDoc struct {
	Name string `json:"name"`
	// Replaces is the name of the other Spec. It is empty if the name is the same.
	Replaces string `json:"replaces"`
	// Missing are running guests that the other Spec has and this one lacks.
	Missing []string `json:"missing"`
	// Settings change although they need no step.
	Settings []settingDoc `json:"settings,omitempty"`
}

type settingDoc struct {
	Key  string `json:"key"`
	Text string `json:"text"`
	// Asks is true if apply needs a confirmation for the setting.
	Asks bool `json:"asks"`
}

type stepDoc struct {
	ID              string   `json:"id"`
	Action          string   `json:"action"`
	Guest           string   `json:"guest"`
	Host            string   `json:"host"`
	After           []string `json:"after"`
	Reason          string   `json:"reason"`
	VMID            *int32   `json:"vmid"`
	UUID            string   `json:"uuid"`
	Image           string   `json:"image"`
	Generation      int32    `json:"generation"`
	Through         string   `json:"through"`
	Destroys        bool     `json:"destroys"`
	PlaceholderVMID *int32   `json:"holderVmid"`
	Slots           []string `json:"slots"`
	// For steps that involve images:
	ImageSHA256  string `json:"imageSha256"`
	Storage      string `json:"storage"`
	Clone        string `json:"clone"`
	TemplateVMID *int32 `json:"templateVmid"`
	// Changes are the settings that the step changes.
	Changes []changeDoc `json:"changes,omitempty"`
	// Deletes are the Kubernetes objects that the step deletes with their manifests.
	Deletes []string `json:"deletes,omitempty"`
	// Packages is what the step downloads or installs.
	Packages *show.PackagesDoc `json:"packages,omitempty"`
	// Retained is the old system disk that the step retains, restores or frees.
	Retained *retainedDiskDoc `json:"kept,omitempty"`
	// Loss is everything that the step may destroy. Only a step that destroys a VM has it.
	Loss *lossDoc `json:"loss,omitempty"`
}

type lossDoc struct {
	Volumes []volumeDoc `json:"volumes"`
	// Incoming are disks that an earlier step moves into the VM, where they get new names.
	Incoming  []diskDoc `json:"incoming"`
	Snapshots []string  `json:"snapshots"`
	Claims    []string  `json:"claims"`
}

type volumeDoc struct {
	Volume string `json:"volume"`
	Slot   string `json:"slot"`
	Bytes  *int64 `json:"bytes"`
}

func lossJSON(l *homelabv1.Loss) *lossDoc {
	doc := &lossDoc{Volumes: []volumeDoc{}, Incoming: []diskDoc{}, Snapshots: terminal.EmptyIfNil(l.GetSnapshots()), Claims: terminal.EmptyIfNil(l.GetClaims())}
	for _, v := range l.GetVolumes() {
		doc.Volumes = append(doc.Volumes, volumeDoc{v.GetVolid(), v.GetSlot(), numberOrNull(v.GetSizeBytes())})
	}
	for _, d := range l.GetIncoming() {
		doc.Incoming = append(doc.Incoming, diskDoc{d.GetSlot(), d.GetStorage(), numberOrNull(d.GetSizeBytes())})
	}
	return doc
}

type changeDoc struct {
	Setting string `json:"setting"`
	From    string `json:"from"`
	To      string `json:"to"`
	// Cost is live or restart.
	Cost string `json:"cost"`
}

type noteDoc struct {
	Kind  string   `json:"kind"`
	Guest string   `json:"guest"`
	Host  string   `json:"host"`
	Text  string   `json:"text"`
	Until *string  `json:"until"`
	Fixes []fixDoc `json:"waysOut"`
}

// decisionDoc is what a plan does with one guest, in the same word as on the screen.
type decisionDoc struct {
	Guest    string `json:"guest"`
	Decision string `json:"decision"`
}

// cloneWord names how a step creates a system disk. It returns "" for a step that creates none.
func cloneWord(c homelabv1.CloneKind) string {
	if c == homelabv1.CloneKind_CLONE_KIND_UNSPECIFIED {
		return ""
	}
	return human.Word(c, "CLONE_KIND_")
}

func planJSON(p *homelabv1.Plan) planDoc {
	doc := planDoc{Digest: p.GetDigest(), Steps: []stepDoc{}, Notes: []noteDoc{}, ByName: terminal.EmptyIfNil(p.GetByName())}
	doc.Spec = p.GetSpec()
	doc.Impacts = show.ImpactsJSON(p.GetImpacts())
	if c := p.GetSpecChange(); c != nil {
		doc.SpecChange = &specChangeDoc{c.GetName(), c.GetReplaces(), terminal.EmptyIfNil(c.GetMissing()), nil}
		for _, s := range c.GetSettings() {
			doc.SpecChange.Settings = append(doc.SpecChange.Settings, settingDoc{s.GetKey(), s.GetText(), s.GetAsks()})
		}
	}

	for _, c := range p.GetChoices() {
		path := slices.DeleteFunc([]string{c.GetSection(), c.GetName(), c.GetKey()}, func(part string) bool { return part == "" })
		doc.Choices = append(doc.Choices, choiceDoc{strings.Join(path, "."), c.GetValue(), c.GetReason()})
	}

	doc.Recreates = p.GetNext().GetRecreates()
	preview := p.GetNext().GetPreview()
	if phases := p.GetNext().GetParts(); len(phases) > 0 {
		preview = outline.MergePhases(phases) // only the phases name the packages
	}
	if len(preview.GetSteps()) > 0 {
		next := planJSON(preview)
		doc.Next = &next
	}

	for _, s := range p.GetSteps() {
		step := stepDoc{
			ID: s.GetId(), Action: human.Word(s.GetAction(), "ACTION_"), Guest: s.GetGuest(), Host: s.GetHost(),
			After: terminal.EmptyIfNil(s.GetAfter()), Reason: s.GetReason(), VMID: numberOrNull(s.GetVmid()), UUID: s.GetUuid(),
			Image: s.GetImage(), Generation: s.GetGeneration(),
			Through: s.GetThrough(), Destroys: action.Destroys(s), PlaceholderVMID: numberOrNull(s.GetHolderVmid()), Slots: terminal.EmptyIfNil(s.GetSlots()),
			ImageSHA256: s.GetImageSha256(), Storage: s.GetStorage(), Clone: cloneWord(s.GetClone()), TemplateVMID: numberOrNull(s.GetTemplateVmid()),
		}
		step.Deletes = s.GetDeletes()
		step.Packages = show.PackagesJSON(s.GetPackages())
		for _, c := range s.GetChanges() {
			step.Changes = append(step.Changes, changeDoc{c.GetSetting(), c.GetFrom(), c.GetTo(), human.Word(c.GetCost(), "CHANGE_COST_")})
		}
		if k := s.GetKept(); k != nil {
			retained := retainedDiskJSON(k)
			step.Retained = &retained
		}
		if s.GetDestroys() && s.GetLoss() != nil {
			step.Loss = lossJSON(s.GetLoss())
		}
		doc.Steps = append(doc.Steps, step)
	}

	for _, n := range p.GetNotes() {
		doc.Notes = append(doc.Notes, noteDoc{
			human.Word(n.GetKind(), "NOTE_KIND_"), n.GetGuest(), n.GetHost(), n.GetText(), terminal.TimestampOrNull(n.GetUntil()), fixesJSON(remediation.FromProtos(n.GetWaysOut())),
		})
	}
	effects := words.Of(p)
	for _, guest := range slices.Sorted(maps.Keys(effects)) {
		doc.Decisions = append(doc.Decisions, decisionDoc{guest, effects[guest].Word})
	}
	return doc
}
