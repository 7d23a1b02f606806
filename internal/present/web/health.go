package web

import (
	"fmt"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/healthtext"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/text/human"
)

// healthPlot is a bar that shows a guest's health over time.
type healthPlot struct {
	Parts      []healthPart
	From, Text string
}

// healthPart is a period of unchanged health. X and Width are in thousandths of the bar.
type healthPart struct {
	Class, Title string
	X, Width     int
}

// healthClass returns the CSS class of a history entry, whose text starts with the health.
func healthClass(text string) string {
	seen := healthtext.ParseObservation(text)
	if seen.IsPlannedStop() {
		return idle
	}

	switch seen.Health {
	case "healthy":
		return good
	case "booting":
		return busy
	case "unwell":
		return bad
	case "standby":
		return idle
	}
	return info
}

// newHealthPlot plots the observed health until now. It returns nil if nothing was observed.
func newHealthPlot(entries []*controllerv1.WhyEntry, now time.Time) *healthPlot {
	var seen []*controllerv1.WhyEntry
	for _, e := range entries {
		if e.GetKind() == "seen" {
			seen = append(seen, e)
		}
	}
	if len(seen) == 0 {
		return nil
	}

	first := timeOf(seen[0].GetTime())
	whole := max(now.Sub(first), time.Second)
	p := &healthPlot{From: formatTime(first, now)}
	var well, off time.Duration
	incidents := 0
	for i, e := range seen {
		from := timeOf(e.GetTime())
		to := now
		if i+1 < len(seen) {
			to = timeOf(seen[i+1].GetTime())
		}
		class := healthClass(e.GetText())
		switch class {
		case good:
			well += to.Sub(from)
		case idle:
			off += to.Sub(from)
		case bad:
			incidents++
		}

		x := min(int(1000*from.Sub(first)/whole), 998)
		p.Parts = append(p.Parts, healthPart{
			Class: class, X: x, Width: min(max(2, int(1000*to.Sub(from)/whole)), 1000-x),
			Title: fmt.Sprintf("%s, %s for %s", formatTime(from, now), human.FirstLine(words.History(e)), human.Span(to.Sub(from))),
		})
	}

	p.Text = "Healthy"
	if off > 0 {
		p.Text += " or off on purpose"
	}
	p.Text += fmt.Sprintf(" %.1f %% of the last %s", min(100, 100*(well+off).Seconds()/whole.Seconds()), human.Span(whole))
	switch incidents {
	case 0:
		p.Text += ", without an incident."
	default:
		p.Text += ", with " + countWithNoun(incidents, "incident") + "."
	}
	return p
}
