package specs

import (
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// Change returns how sp differs from its stored version, or nil. runs reports whether a guest's VM runs. If becomesDefault,
// a change of the default Spec counts too. written is sp without its assigned values, or nil if its text is the stored one.
func (sc Scope) Change(sp, written *spec.Spec, becomesDefault bool, runs func(guest string) bool) *homelabv1.SpecChange {
	own := sc.Own
	last := sc.Own.Complete
	change := &homelabv1.SpecChange{Name: sp.Name}
	switch {
	case own.Name == "": // the fleet's first Spec
		return nil
	case own.Name != sp.Name:
		change.Renames = own.Name
		if own.Name != sp.Was {
			change.Replaces = own.Name
		}
	case !own.IsStored() && !own.SetAside:
		change.Replaces = sc.Default.Name
		change.Beside = slices.Contains(sc.Others(sp), sc.Default)
	}

	for _, gone := range sc.SupersededSpecs(sp) {
		change.Settings = append(change.Settings, &homelabv1.SettingChange{Text: "Spec " + gone.Name + " has no guests left, and will be removed"})
	}
	becomesDefault = becomesDefault || sc.TakesDefault()
	if becomesDefault && own != sc.Default && slices.Contains(sc.Others(sp), sc.Default) {
		change.Settings = append(change.Settings, &homelabv1.SettingChange{
			Text: fmt.Sprintf("commands without --spec will use %s instead of %s", sp.Name, sc.Default.Name),
		})
	}

	if last == nil {
		return change
	}
	if own.Recovered && last.Heal == spec.HealAuto && sp.Heal == spec.HealAuto {
		change.Settings = append(change.Settings, &homelabv1.SettingChange{Key: "heal", Text: "automatic repair was suspended after the recovery, and now resumes"})
	}

	sameDigest := last == sp || plan.SpecDigest(last) == plan.SpecDigest(sp)
	keys := explainValuesStillInEffect(changedKeys(own.Written, written), last, written, sp)
	if len(change.GetSettings())+len(keys) == 0 && sameDigest {
		return nil
	}

	for _, name := range last.GuestNames() {
		if sp.Guests[name] == nil && !sp.IsPreviousName(name) && runs(name) {
			change.Missing = append(change.Missing, name)
		}
	}
	change.Settings = append(change.Settings, settingChanges(last, sp)...)
	change.Settings = append(change.Settings, describeChangedKeys(keys, change)...)
	return change
}

// CheckConfirmed refuses a Spec with a new name, unless a person has confirmed that. newSpec is the name that they
// confirmed for a new Spec. Missing guests are accepted: people remove guests by leaving them out, and hlctl asks about them.
func CheckConfirmed(change *homelabv1.SpecChange, newSpec string, renameConfirmed bool) error {
	switch renames := change.GetRenames() != ""; {
	case change.GetReplaces() == "", renames && renameConfirmed:
		return nil
	case renames:
		return words.CheckRename(change)
	case newSpec == change.GetName():
		return nil
	}
	return errdefs.Errorf(errdefs.ErrRefused, "nothing was changed: this Spec is named %s, but the last applied Spec is named %s; %v",
		change.GetName(), change.GetReplaces(), remediation.Apply.To("to add it as a new Spec", "--new-spec", change.GetName()))
}
