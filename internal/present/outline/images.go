package outline

import (
	"cmp"
	"fmt"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/text/human"
)

// Steps on images are grouped by image, not by guest. Five hosts that get one image are one entry, both in a plan
// and in the report of a run.

// IsImageStep reports whether a step is about an image, and not about a guest.
func IsImageStep(s *homelabv1.Step) bool { return action.Of(s.GetAction()).Subject == action.Image }

// ImageName returns the name of a step's image, or its short digest if the Spec no longer has the image.
func ImageName(s *homelabv1.Step) string {
	return cmp.Or(s.GetImage(), ShortDigest(s.GetImageSha256()))
}

// ImageObject names the file or template that a step creates or removes.
func ImageObject(s *homelabv1.Step) string {
	switch {
	case s.GetAction() == homelabv1.Action_ACTION_FETCH:
		return ImageName(s)
	case s.GetVmid() != 0:
		return fmt.Sprintf("template %d of %s", s.GetVmid(), ImageName(s))
	case s.GetAction() == homelabv1.Action_ACTION_TEMPLATE:
		return "template of " + ImageName(s)
	}
	return human.Join(" from ", ImageName(s), s.GetStorage())
}

// ImageGroups groups the steps on images by image, in the order of the plan.
func ImageGroups(steps []*homelabv1.Step) [][]*homelabv1.Step {
	var groups [][]*homelabv1.Step
	at := map[string]int{}
	for _, s := range steps {
		if !IsImageStep(s) {
			continue
		}
		i, ok := at[ImageName(s)]
		if !ok {
			i = len(groups)
			at[ImageName(s)] = i
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], s)
	}
	return groups
}

// imageEntries describes the plan's steps on images. Hosts with the same step and reason share one line.
func imageEntries(all []*homelabv1.Step) (entries []Entry) {
	for _, steps := range ImageGroups(all) {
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

		entry := Entry{Heading: []string{"image " + ImageName(steps[0])}}
		for _, l := range lines {
			d := words.OfAction(l.action)
			entry.Lines = append(entry.Lines, Line{Mark: d.Mark, Word: action.Name(l.action), Tone: toneOf(d), Text: l.text()})
		}
		entries = append(entries, entry)
	}
	return entries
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
		l.about = fmt.Sprintf("%d of %s", s.GetVmid(), ImageName(s))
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
			fetched[ImageName(s)] = true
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
		return []string{plural(n, one, many)}
	}
	removals = slices.Concat(some(gone, "template to remove", "templates to remove"), some(files, "image file to remove", "image files to remove"))
	additions = slices.Concat(some(len(fetched), "image to fetch", "images to fetch"), some(templates, "template to create", "templates to create"))
	return removals, additions
}

// ShortDigest returns the first 12 digits of a digest.
func ShortDigest(sha256 string) string { return sha256[:min(12, len(sha256))] }
