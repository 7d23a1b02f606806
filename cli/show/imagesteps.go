package show

import (
	"slices"
	"time"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/outline"
)

// awaitedImage names the image or template that other steps wait for.
func awaitedImage(s *homelabv1.Step) string {
	if s.GetAction() == homelabv1.Action_ACTION_FETCH {
		return "image " + outline.ImageName(s)
	}
	return "the " + outline.ImageObject(s)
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
