package spec

import (
	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/text/window"
)

// readWindow reads the section updates.
func readWindow(r *reader, key, n *yaml.Node) *window.Window {
	m := r.readMapping(n, "updates")
	defer m.reportUnknownKeys()
	text, ok := m.readText("window")
	if !ok {
		if !m.has("window") {
			m.reportMissing(key, "window", " (e.g. "+window.Example+")")
		}
		return nil
	}
	w, err := window.Parse(text)
	if err != nil {
		m.addFault("window", "%s (e.g. %s)", err, window.Example)
	}
	return w
}
