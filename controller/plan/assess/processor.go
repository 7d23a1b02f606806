package assess

import (
	"cmp"
	"fmt"

	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/hardware"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/spec"
)

// WhyHostTooOld says that a host's CPU cannot run an image, or returns "".
func WhyHostTooOld(o *homelabv1.Observation, image *spec.Image) string {
	has := o.GetProcessor().GetLevel()
	needs := image.CPULevel()
	if has > 0 && has < needs {
		return fmt.Sprintf("image %s needs a CPU with x86-64-v%d, and %s has only x86-64-v%d", image.Name, needs, cmp.Or(o.GetProcessor().GetModel(), "its CPU"), has)
	}
	return ""
}

// CheckProcessor refuses a guest whose image would not boot on its host's CPU, or on the CPU type in its options.
func CheckProcessor(st *State, g *Guest, f *blocker.Reasons) {
	image := st.Spec.Images[g.Want.Image]
	needs := image.CPULevel()
	if needs == 0 {
		return
	}
	cpu := parse.Options(g.Want.Options["cpu"], "cputype")["cputype"]
	if why := WhyHostTooOld(g.Host.Obs, image); why != "" {
		f.Refuse("the guest cannot boot on %s: %s", g.Host.Name, why).AddFixes(st.CorrectKeyFix("guests." + g.Name + ".image"))
	} else if has := hardware.LevelOfType(cpu); has > 0 && has < needs {
		f.Refuse("image %s does not boot with the CPU type %s; it needs x86-64-v%d or host", image.Name, cpu, needs).AddFixes(st.CorrectKeyFix("guests." + g.Name + ".options.cpu"))
	}
}
