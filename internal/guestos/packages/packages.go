// Package packages has the scripts that read and update the packages of a guest or a host, with apt or dnf, and reads
// their output. It also judges whether a machine needs a reboot. Package osupdate of the agent runs the scripts.
package packages

import (
	"embed"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/sh"
)

//go:embed scripts/*.sh
var scripts embed.FS

// joinScripts joins the named files to one script, which gets the arguments.
func joinScripts(names []string, args ...string) string {
	var text []byte
	for _, name := range append([]string{"common"}, names...) {
		file, err := scripts.ReadFile("scripts/" + name + ".sh")
		if err != nil {
			panic(err) // the names are constants
		}
		text = append(text, file...)
	}
	return sh.WithArgs(string(text), args...)
}

// output is what a script has printed, by section.
type output map[string]k3s.Section

// parseOutput returns an error unless the script got as far as the end of one of the sections.
func parseOutput(out []byte, oneOf ...string) (output, error) {
	o := output(k3s.ParseSections(out))
	if slices.ContainsFunc(oneOf, o.has) {
		return o, nil
	}
	return nil, fmt.Errorf("the output of a script is incomplete: it has no section %s", oneOf[0])
}

func (o output) has(name string) bool {
	s, ok := o[name]
	return ok && s.Reason == ""
}

// text returns a section whatever its exit code.
func (o output) text(name string) string { return strings.TrimSpace(o[name].Text) }

// value returns a section, or "" if its command has failed.
func (o output) value(name string) string {
	if o[name].Exit != 0 {
		return ""
	}
	return o.text(name)
}

// isUnitActive reads the output of systemctl is-active.
func (o output) isUnitActive(name string) bool {
	return o.text(name) == "active" || o.text(name) == "activating"
}

var (
	urlLogin = regexp.MustCompile(`://\S*@`)
	urlQuery = regexp.MustCompile(`(://[^\s?]*)\?[^\s']*`)
)

// withoutSecrets removes the login and the query from each URL.
func withoutSecrets(text string) string {
	return urlQuery.ReplaceAllString(urlLogin.ReplaceAllString(text, "://"), "$1")
}

// oneLine makes a program's message fit into a reason.
func oneLine(text string) string {
	const most = 300
	words := strings.FieldsFunc(withoutSecrets(text), func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) })
	line := []rune(strings.TrimSuffix(strings.Join(words, " "), "."))
	if len(line) > most {
		return string(line[:most]) + "…"
	}
	return string(line)
}
