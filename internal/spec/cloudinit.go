package spec

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/cloudinit"
	cloudschema "github.com/homeiac/homelab/internal/cloudinit/schema"
)

// isCloudInitFile reports whether a cloudInit value is a file name. A multi-line string is a file's
// content instead.
func isCloudInitFile(n *yaml.Node) bool {
	return n.Kind == yaml.ScalarNode && n.Tag == "!!str" && n.Value != "" && !strings.Contains(n.Value, "\n")
}

// cloudInit reads a guest's cloudInit key, and merges it over the one in defaults.
func (p *parser) cloudInit(m *mapping, e *guestEntry) {
	n, g, at := m.value("cloudInit"), e.guest, m.at("cloudInit")
	if n == nil {
		return
	}
	if isCloudInitFile(n) {
		g.CloudInitFile = n.Value
		return
	}
	inText := n.Kind == yaml.ScalarNode && n.Tag == "!!str"
	var c *cloudinit.Config
	var faults []cloudinit.Fault
	if inText {
		c, faults = cloudinit.ReadText(n.Value, cloudschema.Check)
	} else {
		c, faults = cloudinit.Read(n, cloudschema.Check)
	}
	if len(faults) == 0 {
		faults = c.CheckLogin(g.User)
	}
	for _, f := range faults {
		if inText {
			p.fault(n, at, "%s", lineOf(f))
		} else {
			p.fault(f.Node, strings.TrimSuffix(join(at, f.Path), "."), "%s", f.Message+hint(f.Path, f.Known))
		}
	}
	if len(faults) > 0 {
		return
	}
	merged, err := c.Over(e.cloudInit)
	if err != nil {
		p.fault(n, at, "%s", err)
		return
	}
	e.cloudInit, g.CloudInit = merged, merged.Text()
}

// cloudInitOfUser rechecks the inherited cloudInit for a guest that sets its own login user.
func (p *parser) cloudInitOfUser(m *mapping, e *guestEntry) {
	if !e.guest.Own["user"] || e.cloudInit == nil {
		return
	}
	for _, f := range e.cloudInit.CheckLogin(e.guest.User) {
		p.fault(m.by["user"].value, m.at("user"), "cloudInit cannot be merged for this user: %s: %s", f.Path, f.Message)
	}
}

// lineOf formats a fault in a cloud-config text, with its line in that text.
func lineOf(f cloudinit.Fault) string {
	if f.Path == "" {
		return fmt.Sprintf("line %d: %s", f.Node.Line, f.Message)
	}
	return fmt.Sprintf("line %d: %s: %s%s", f.Node.Line, f.Path, f.Message, hint(f.Path, f.Known))
}

// cloudInit replaces a cloudInit file name with the file's content.
func (in *inliner) cloudInit(n *yaml.Node, path string) {
	_, v := child(n, "cloudInit")
	if v == nil || !isCloudInitFile(v) || in.done[v] {
		return
	}
	in.done[v] = true
	f := Fault{File: in.name, Line: v.Line, Column: v.Column, Path: join(path, "cloudInit")}
	data, err := in.read(v.Value)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		f.Message = "the file " + v.Value + " does not exist"
		in.missing = append(in.missing, f)
		return
	case err != nil:
		f.Message = v.Value + ": " + err.Error()
		in.faults = append(in.faults, f)
		return
	}
	_, faults := cloudinit.ReadText(string(data), cloudschema.Check)
	for _, fault := range faults {
		f.Message = masked(v.Value + ": " + lineOf(fault))
		in.faults = append(in.faults, f)
	}
	if len(faults) == 0 {
		in.edits = append(in.edits, edit{node: v, path: f.Path, text: strconv.QuoteToGraphic(strings.TrimRight(string(data), "\n") + "\n")})
	}
}
