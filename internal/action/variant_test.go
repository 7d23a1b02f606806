package action

import (
	"testing"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestVariants(t *testing.T) {
	disk := &homelabv1.KeptDisk{Vmid: 900}
	for name, c := range map[string]struct {
		step *homelabv1.Step
		want Variant
	}{
		"adoption":                    {&homelabv1.Step{Action: homelabv1.Action_ACTION_ADOPT}, Plain},
		"rename":                      {&homelabv1.Step{Action: homelabv1.Action_ACTION_ADOPT, Was: "a"}, RenameVM},
		"rename with a retained disk": {&homelabv1.Step{Action: homelabv1.Action_ACTION_ADOPT, Was: "a", HolderVmid: 900, Kept: disk}, RenamePlaceholder},
		"take-back":                   {&homelabv1.Step{Action: homelabv1.Action_ACTION_ADOPT, TakesBack: true}, ReclaimVM},
		"destroy that retains":        {&homelabv1.Step{Action: homelabv1.Action_ACTION_DESTROY, Kept: disk}, RetainSystemDisk},
		"undo":                        {&homelabv1.Step{Action: homelabv1.Action_ACTION_ATTACH, Kept: disk}, RestoreSystemDisk},
		"free of a system disk":       {&homelabv1.Step{Action: homelabv1.Action_ACTION_FREE, Kept: disk}, FreeSystemDisk},
		"free of data disks":          {&homelabv1.Step{Action: homelabv1.Action_ACTION_FREE, HolderVmid: 900}, Plain},
		"rollback of a VM":            {&homelabv1.Step{Action: homelabv1.Action_ACTION_ROLLBACK}, Plain},
	} {
		if got := RequestedVariant(&agentv1.RunRequest{Step: c.step}); got != c.want {
			t.Errorf("%s: variant = %d, want %d", name, got, c.want)
		}
	}
}
