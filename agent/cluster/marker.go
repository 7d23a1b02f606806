package cluster

import (
	"context"
	"strings"

	"github.com/homeiac/homelab/internal/pve/mark"
)

// markerPath is the marker file that a join writes in the guest when it begins. It distinguishes our
// k3s installation from somebody else's.
const markerPath = "/var/lib/hl/joined-as"

// Suffixes in the marker file: the join was stopped as a learner, or it succeeded.
const (
	asLearner = " learner"
	asNode    = " member"
)

// joinMarker is the file at markerPath, and what it says about earlier joins of the guest.
type joinMarker struct {
	unit *k3sUnit
	// began is true if an earlier attempt left its marker file in the guest. learner is true if
	// that attempt was stopped as an etcd learner, which has since been removed. joined is true if
	// the guest once finished a join. Its data may then be the cluster's only copy, so it is
	// never cleaned.
	began, learner, joined bool
}

// read sets the marker from the file, and returns its content: "" if there is none.
func (m *joinMarker) read(ctx context.Context) (string, error) {
	res, err := m.unit.sh.Run(ctx, "cat "+markerPath+" 2>/dev/null || :", nil)
	if err != nil {
		return "", err
	}
	content := m.withCurrentName(strings.TrimSpace(string(res.Stdout)))
	m.learner = content == m.text()+asLearner
	m.joined = content == m.text()+asNode
	m.began = m.learner || m.joined || content == m.text()
	return content, nil
}

// write writes the marker file, with more appended.
func (m *joinMarker) write(ctx context.Context, more string) error {
	return m.unit.writeFile(ctx, "config", markerPath, 0o600, strings.NewReader(m.text()+more+"\n"))
}

// text returns the content of the marker file. It differs for each generation of the guest.
func (m *joinMarker) text() string {
	return m.unit.want.GetIdentity().GetMark() + " " + string(m.unit.role)
}

// withCurrentName returns the content of the marker file as it would be if the guest had not been renamed since.
func (m *joinMarker) withCurrentName(content string) string {
	id := m.unit.want.GetIdentity()
	text, rest, _ := strings.Cut(content, " ")
	if was, err := mark.Parse(text); err == nil && was.Fleet == id.GetFleet() && was.Guest != id.GetGuest() && was.Generation == id.GetGeneration() {
		return id.GetMark() + " " + rest
	}
	return content
}
