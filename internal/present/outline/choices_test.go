package outline

import (
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestGuestsWithTheSameChoicesShareARow(t *testing.T) {
	var choices []*homelabv1.Choice
	for _, name := range []string{"db", "web-1", "web-2", "web-3"} {
		choices = append(choices, &homelabv1.Choice{Section: "guests", Name: name, Key: "cpus", Value: "2"})
	}
	choices = append(choices,
		&homelabv1.Choice{Section: "guests", Name: "db", Key: "host", Value: "pve1", Reason: "it fits"},
		&homelabv1.Choice{Section: "guests", Name: "db", Key: "networks[0].ip", Value: "192.0.2.20"},
		&homelabv1.Choice{Section: "hosts", Name: "pve1", Key: "storage.disks", Value: "tank"},
	)

	var got []string
	for _, r := range choiceRows(choices) {
		got = append(got, shortNames(r.names)+": "+r.text())
	}
	if want := "pve1: disks on tank|db, web-1 to web-3: cpus 2|db: on pve1, 192.0.2.20: it fits"; strings.Join(got, "|") != want {
		t.Errorf("rows = %q, want %q", strings.Join(got, "|"), want)
	}
}
