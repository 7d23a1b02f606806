package plan_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
)

// safetyCases holds the layers in testdata/safety/cases.yaml.
type safetyCases struct {
	Commands, Scenes map[string]map[string]any
	base             map[string]any
}

func readSafetyCases(t *testing.T) *safetyCases {
	t.Helper()
	c := &safetyCases{base: map[string]any{}}
	unmarshalYAML(t, contentOf(t, "testdata/safety/cases.yaml"), c)
	for _, f := range txtar.Parse(contentOf(t, "testdata/upkeep-fleet.txtar")).Files {
		if name, isInput := strings.CutSuffix(f.Name, ".yaml"); isInput && name != "asked" {
			var section any
			unmarshalYAML(t, f.Data, &section)
			c.base[name] = section
		}
	}
	return c
}

// runs reports whether a command is tried in a scene. The key "only" limits a scene, and those after it, to some commands.
func (c *safetyCases) runs(command, scene string) bool {
	only, limited := c.Scenes[scene]["only"].([]any)
	if limited && !slices.Contains(only, any(command)) {
		return false
	}
	return scene == "calm" || c.runs(command, sceneBefore(scene))
}

func contentOf(t *testing.T, file string) []byte {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func sceneBefore(scene string) string {
	if !strings.Contains(scene, "/") {
		return "calm"
	}
	return path.Dir(scene)
}

// copyLayer copies a tree of mappings. The mappings at the given paths become lists.
func copyLayer(layer any, at string, lists ...string) any {
	mapping, ok := layer.(map[string]any)
	if !ok {
		return layer
	}
	copied := map[string]any{}
	var values []any
	for _, key := range slices.Sorted(maps.Keys(mapping)) {
		copied[key] = copyLayer(mapping[key], at+"."+key, lists...)
		values = append(values, copied[key])
	}
	if slices.ContainsFunc(lists, func(end string) bool { return strings.HasSuffix(at, end) }) {
		return values
	}
	return copied
}

func (c *safetyCases) story(t *testing.T, command, scene string) *story {
	t.Helper()
	layers := []any{c.base, c.Scenes["calm"], c.Commands[command]}
	for ; scene != "calm"; scene = sceneBefore(scene) {
		layers = slices.Insert(layers, 3, any(c.Scenes[scene]))
	}
	merged := map[string]any{}
	for _, layer := range layers {
		overlay(merged, copyLayer(layer, ""))
	}

	archive := &txtar.Archive{}
	for name, section := range merged {
		text, err := json.Marshal(copyLayer(section, "", ".vms", ".nodes.nodes", ".members"))
		if err != nil {
			t.Fatal(err)
		}
		archive.Files = append(archive.Files, txtar.File{Name: name + ".yaml", Data: text})
	}
	s := parseStory(t, archive)

	files := sections(t, archive)
	unmarshalYAML(t, files["maintenance.yaml"], &s.want.Maintenance)
	if text := files["other.yaml"]; text != nil {
		other := &spec.Spec{}
		unmarshalYAML(t, text, other)
		s.want.Others = []assess.OtherSpec{{Spec: other}}
		s.want.GuestsOfOtherSpecs = map[string]bool{"trial": true}
	}
	return s
}

// safetyFacts returns the steps of a plan that interrupt something, and its warnings and refusals.
func safetyFacts(p *homelabv1.Plan) (facts []string) {
	for _, s := range p.GetSteps() {
		if !action.Interrupts(s) {
			continue
		}

		c := s.GetSafety()
		flags := map[string]bool{
			"urgent": c.GetUrgent(), "keeps VM": c.GetKeepsVm(), "reboots": c.GetReboots(), "skips drain": c.GetSkipsDrain(), "pauses": s.GetPausesCluster(),
		}
		for _, risk := range c.GetAccepted() {
			flags["accepts "+risk] = true
		}

		facts = append(facts, "step "+stepName(s))
		for flag, set := range flags {
			if set {
				facts = append(facts, "step "+stepName(s)+", "+flag)
			}
		}
	}

	for _, n := range p.GetNotes() {
		kind := strings.ToLower(strings.TrimPrefix(n.GetKind().String(), "NOTE_KIND_"))
		if kind != "unchanged" && kind != "info" {
			facts = append(facts, kind+": "+n.GetText())
		}
	}
	return facts
}

func stepName(s *homelabv1.Step) string {
	return strings.TrimSpace(action.Verb(s.GetAction()) + " " + s.GetGuest())
}

// recheckFacts returns the steps of a plan that the second check stops in a story.
func recheckFacts(p *homelabv1.Plan, now *story) (facts []string) {
	stopped := map[string][]string{}
	for _, s := range p.GetSteps() {
		if !action.Interrupts(s) && s.GetAction() != homelabv1.Action_ACTION_INSTALL {
			continue
		}
		if allowed := plan.RecheckStep(now.want, now.seen, s, now.now); !fact.IsYes(allowed) {
			headline, _, _ := strings.Cut(allowed.GetReason(), "\n")
			why := strings.ToLower(strings.TrimPrefix(allowed.GetTruth().String(), "TRUTH_")) + ": " + headline
			stopped[why] = append(stopped[why], stepName(s))
		}
	}
	for why, steps := range stopped {
		facts = append(facts, "second check of "+strings.Join(steps, ", ")+": "+why)
	}
	return facts
}

// safetyChanges compares the facts of two plans. It omits the flags of a step that is gone.
func safetyChanges(before, after []string) (changes []string) {
	for _, f := range after {
		if !slices.Contains(before, f) {
			changes = append(changes, "+ "+f)
		}
	}
	for _, f := range before {
		step, _, isFlag := strings.Cut(f, ", ")
		stepIsGone := isFlag && strings.HasPrefix(f, "step ") && !slices.Contains(after, step)
		if !slices.Contains(after, f) && !stepIsGone {
			headline, _, _ := strings.Cut(f, "\n")
			changes = append(changes, "- "+headline)
		}
	}
	return changes
}

// For each scene, results.txtar shows how the plans differ from those in the scene before it, and where the second check stops
// those earlier plans. Each line is followed by the commands for which it holds.
func TestSafetyOfEachCommandAndHazard(t *testing.T) {
	const file = "testdata/safety/results.txtar"
	c := readSafetyCases(t)
	scenes := slices.DeleteFunc(slices.Sorted(maps.Keys(c.Scenes)), func(name string) bool { return name == "calm" })
	plans := map[[2]string]*homelabv1.Plan{}
	golden := txtar.Parse(contentOf(t, file))
	if *update {
		golden.Files = nil
	}

	for _, scene := range slices.Insert(scenes, 0, "calm") {
		commandsOf := map[string][]string{}
		for _, command := range slices.Sorted(maps.Keys(c.Commands)) {
			if !c.runs(command, scene) {
				continue
			}
			s := c.story(t, command, scene)
			earlier := plans[[2]string{command, sceneBefore(scene)}]
			p := s.plan()
			plans[[2]string{command, scene}] = p
			checkSafety(t, p)
			for _, line := range slices.Concat(safetyChanges(safetyFacts(earlier), safetyFacts(p)), recheckFacts(earlier, s)) {
				commandsOf[line] = append(commandsOf[line], command)
			}
			for _, line := range recheckFacts(p, s) {
				commandsOf["at once, "+line] = append(commandsOf["at once, "+line], command)
			}
		}

		var text strings.Builder
		for _, line := range slices.Sorted(maps.Keys(commandsOf)) {
			fmt.Fprintf(&text, "%s  %v\n", strings.ReplaceAll(line, "\n", "\n    "), slices.Compact(commandsOf[line]))
		}
		if *update {
			golden.Files = append(golden.Files, txtar.File{Name: scene})
		}
		compareSection(t, golden, scene, text.String())
	}

	if *update {
		if err := os.WriteFile(file, txtar.Format(golden), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// checkSafety fails if a step takes something down, and its decision has not passed the safety check.
func checkSafety(t *testing.T, p *homelabv1.Plan) {
	t.Helper()
	for _, s := range p.GetSteps() {
		if action.Interrupts(s) && s.GetSafety() == nil {
			t.Errorf("step %s has not passed the safety check; want its decision to set Disrupts", s.GetId())
		}
	}
}

func TestDisruptiveActionsAreAlwaysRechecked(t *testing.T) {
	for number := range homelabv1.Action_name {
		s := &homelabv1.Step{Action: homelabv1.Action(number), Restarts: true}
		info := action.Of(s.GetAction())
		if (info.StopsVM || info.StopsK3s) && !action.Interrupts(s) {
			t.Errorf("%v stops a VM or k3s; want it to be Disruptive", s.GetAction())
		}
		if action.Interrupts(s) && (info.Check == action.NoCheck || info.MaxObservationAge > 0) {
			t.Errorf("%v interrupts a machine; want a Check with a fresh observation", s.GetAction())
		}
	}
}

func TestSafetyCasesHaveEveryOperationAndHazard(t *testing.T) {
	c := readSafetyCases(t)
	covered := []assess.OperationKind{ // these take nothing down that works
		assess.OpAdopt, assess.OpStart, assess.OpJoin, assess.OpSnapshot, assess.OpClearOrphans, assess.OpFetchImages, assess.OpPruneImages,
		assess.OpSnippets, assess.OpDefrag, assess.OpUndrain, assess.OpFree, assess.OpDownload, assess.OpHealthCheck, assess.OpRemoveKernels, assess.OpReturn, assess.OpTakeBack,
		assess.OpPruneArchives, assess.OpTest, assess.OpBackUp,
		assess.OpRestoreFiles, // it replaces only the pods that a person has named, by their claim
	}
	for command := range c.Commands {
		if op := c.story(t, command, "calm").want.Operation; op != nil {
			covered = append(covered, op.Kind)
		}
	}

	for _, m := range regexp.MustCompile(`OperationKind = "(.*)"`).FindAllSubmatch(contentOf(t, "assess/operation.go"), -1) {
		if !slices.Contains(covered, assess.OperationKind(m[1])) {
			t.Errorf("cases.yaml has no command for the operation %s", m[1])
		}
	}
	for _, m := range regexp.MustCompile(`Hazard = "(.*)"`).FindAllSubmatch(contentOf(t, "assess/outage.go"), -1) {
		if scene := c.Scenes[string(m[1])]; scene == nil || scene["only"] != nil {
			t.Errorf("cases.yaml has no scene with all commands for the hazard %s", m[1])
		}
	}
}
