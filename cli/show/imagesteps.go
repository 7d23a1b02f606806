package show

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/text/human"
)

// Steps on images are grouped by image, not by guest. Five hosts that get one image are one entry, both in a plan
// and in the report of a run.

// IsImageStep reports whether a step is about an image, and not about a guest.
func IsImageStep(s *homelabv1.Step) bool { return action.Of(s.GetAction()).Subject == action.Image }

// imageName returns the name of a step's image, or its short digest if the Spec no longer has the image.
func imageName(s *homelabv1.Step) string {
	return cmp.Or(s.GetImage(), ShortDigest(s.GetImageSha256()))
}

// imageObject names the file or template that a step creates or removes.
func imageObject(s *homelabv1.Step) string {
	switch {
	case s.GetAction() == homelabv1.Action_ACTION_FETCH:
		return imageName(s)
	case s.GetVmid() != 0:
		return fmt.Sprintf("template %d of %s", s.GetVmid(), imageName(s))
	case s.GetAction() == homelabv1.Action_ACTION_TEMPLATE:
		return "template of " + imageName(s)
	}
	return human.Join(" from ", imageName(s), s.GetStorage())
}

// awaitedImage names the image or template that other steps wait for.
func awaitedImage(s *homelabv1.Step) string {
	if s.GetAction() == homelabv1.Action_ACTION_FETCH {
		return "image " + imageName(s)
	}
	return "the " + imageObject(s)
}

// imageGroups groups the steps on images by image, in the order of the plan.
func imageGroups(steps []*homelabv1.Step) [][]*homelabv1.Step {
	var groups [][]*homelabv1.Step
	at := map[string]int{}
	for _, s := range steps {
		if !IsImageStep(s) {
			continue
		}
		i, ok := at[imageName(s)]
		if !ok {
			i = len(groups)
			at[imageName(s)] = i
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], s)
	}
	return groups
}

// showImages prints the plan's steps on images. Hosts with the same step and reason share one line.
func (pr Printer) showImages(all []*homelabv1.Step) {
	for _, steps := range imageGroups(all) {
		pr.Printf("image %s\n", imageName(steps[0]))
		var lines []imageLine
		for _, s := range steps {
			l := imageLineOf(s)
			i := slices.IndexFunc(lines, func(o imageLine) bool {
				return o.action == l.action && o.about == l.about && o.reason == l.reason
			})
			if i < 0 {
				lines = append(lines, l)
				continue
			}
			lines[i].hosts = append(lines[i].hosts, l.hosts...)
		}

		for _, l := range lines {
			d := words.OfAction(l.action)
			pr.printSentence(d.Mark, action.Name(l.action), colourOf(d), l.text(), "")
		}
	}
}

// imageLine is one line about an image in a plan.
type imageLine struct {
	action homelabv1.Action
	about  string // such as "template 9000" or "the file in local"
	hosts  []string
	reason string
}

func imageLineOf(s *homelabv1.Step) imageLine {
	l := imageLine{action: s.GetAction(), hosts: []string{s.GetHost()}, reason: s.GetReason()}
	switch {
	case s.GetAction() == homelabv1.Action_ACTION_FETCH:
	case s.GetVmid() != 0 && s.GetAction() == homelabv1.Action_ACTION_TEMPLATE:
		l.about = fmt.Sprintf("%d of %s", s.GetVmid(), imageName(s))
	case s.GetVmid() != 0:
		l.about = fmt.Sprintf("template %d", s.GetVmid())
	case s.GetAction() == homelabv1.Action_ACTION_PRUNE:
		l.about = "the file"
		if s.GetImage() != "" && s.GetImageSha256() != "" {
			l.about = "file " + ShortDigest(s.GetImageSha256())
		}
		if s.GetStorage() != "" {
			l.about += " in " + s.GetStorage()
		}
	}
	return l
}

// text returns the sentence after the mark and the word.
func (l imageLine) text() string {
	return human.Join(": ", human.Join(" ", l.about, "on "+human.Enumerate(l.hosts)), l.reason)
}

// imageSummary returns the parts of a plan's summary about images: the removals, and the additions.
func imageSummary(steps []*homelabv1.Step) (removals, additions []string) {
	fetched := map[string]bool{}
	var templates, gone, files int
	for _, s := range steps {
		switch {
		case s.GetAction() == homelabv1.Action_ACTION_FETCH:
			fetched[imageName(s)] = true
		case s.GetAction() == homelabv1.Action_ACTION_TEMPLATE:
			templates++
		case s.GetAction() == homelabv1.Action_ACTION_PRUNE && s.GetVmid() != 0:
			gone++
		case s.GetAction() == homelabv1.Action_ACTION_PRUNE:
			files++
		}
	}

	some := func(n int, one, many string) []string {
		if n == 0 {
			return nil
		}
		return []string{terminal.Plural(n, one, many)}
	}
	removals = slices.Concat(some(gone, "template to remove", "templates to remove"), some(files, "image file to remove", "image files to remove"))
	additions = slices.Concat(some(len(fetched), "image to fetch", "images to fetch"), some(templates, "template to create", "templates to create"))
	return removals, additions
}

// imageOutcome is one line about an image in the report of a run: a success on all its hosts, or a problem on one host.
type imageOutcome struct {
	image, word, colour, rest string
	begun, end                time.Time
}

// imageResults are the words for the steps on an image, in their order.
var imageResults = []struct {
	action homelabv1.Action
	one    string // followed by the name of the host
	many   string // followed by the number of hosts
}{
	{homelabv1.Action_ACTION_FETCH, "fetched on ", "fetched on "},
	{homelabv1.Action_ACTION_TEMPLATE, "template on ", "templates on "},
	{homelabv1.Action_ACTION_PRUNE, "removed on ", "removed on "},
}

// imageOutcomes returns the lines for all images of a run.
func (s *RunState) imageOutcomes() []imageOutcome {
	var ends []imageOutcome
	names := map[string]bool{}
	for _, key := range s.order {
		if g := s.guests[key]; g.image != "" && !names[g.image] {
			names[g.image] = true
			ends = append(ends, s.outcomesOfImage(g.image)...)
		}
	}
	return ends
}

func (s *RunState) outcomesOfImage(image string) []imageOutcome {
	var ends []imageOutcome
	for _, d := range imageResults {
		e := imageOutcome{image: image, colour: terminal.Green}
		var hosts []string
		for _, key := range s.order {
			g := s.guests[key]
			i := slices.IndexFunc(g.stepTimes, func(l stepTime) bool { return l.action == d.action })
			if g.image != image || i < 0 {
				continue
			}
			hosts = append(hosts, g.host)
			end := g.stepTimes[i].end
			if begun := end.Add(-g.stepTimes[i].d); e.begun.IsZero() || begun.Before(e.begun) {
				e.begun = begun
			}
			if end.After(e.end) {
				e.end = end
			}
		}

		switch {
		case len(hosts) == 0:
			continue
		case len(hosts) == 1:
			e.word = d.one + hosts[0]
		default:
			e.word = d.many + terminal.Plural(len(hosts), "host", "hosts")
		}
		ends = append(ends, e)
	}

	for _, key := range s.order {
		g := s.guests[key]
		if g.image != image {
			continue
		}
		e := imageOutcome{image: image, word: "skipped on " + g.host, colour: terminal.Yellow, rest: g.noteText, begun: g.begun, end: g.end}
		switch {
		case g.failed != "":
			e.word = "failed on " + g.host
			e.colour = terminal.Red
			e.rest = g.failed
		case g.note == "":
			continue
		}
		ends = append(ends, e)
	}
	return ends
}
