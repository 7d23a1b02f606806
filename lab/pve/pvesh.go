package pve

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/pve/cluster"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/qm"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// outputOptions are pvesh's own.
var outputOptions = schema.Schema{
	"output-format": schema.OneOf("text json json-pretty yaml"), "noborder": schema.Flag, "noheader": schema.Flag, "quiet": schema.Flag, "human-readable": schema.Flag, "noproxy": schema.Flag,
}

// pvesh implements the program of that name.
func (r *program) pvesh(args []string) error {
	if len(args) == 0 {
		return fail.With(255, "ERROR: no command specified\n%s", pveshUsage)
	}
	verb := args[0]
	switch verb {
	case "get", "create", "set", "delete":
	case "ls", "usage", "help":
		return fail.NotSimulated("pvesh %s", verb)
	default:
		return fail.With(255, "ERROR: unknown command 'pvesh %s'\n%s", verb, pveshUsage)
	}
	r.synopsis = "pvesh " + verb + " <api_path> [OPTIONS] [FORMAT_OPTIONS]"
	if len(args) < 2 {
		return r.withUsage(fail.With(2, "400 not enough arguments"))
	}

	switch other, err := r.onNode(nodeIn(args[1])); {
	case errors.Is(err, errNodeOff), err == nil && other != r && other.Config().Faults.NoNodeSSH:
		return fail.With(255, "proxy handler failed: ssh: connect to host %s port 22: No route to host", nodeIn(args[1]))
	case err != nil:
		return err
	case other != r:
		if err := other.pvesh(args); err != nil {
			return fail.With(2, "proxy handler failed: %v", err)
		}
		return nil
	}

	e, p, err := r.route(verb, args[1])
	if err != nil {
		return err
	}
	allowed := schema.WithKeys(e.Options, outputOptions)
	for key := range p {
		if _, known := allowed[key]; !known {
			allowed[key] = schema.AnyText
		}
	}

	given, pos, err := schema.ParseOptions(allowed, args[2:], true)
	if err != nil {
		return r.withUsage(err)
	}
	if len(pos) > 0 {
		return r.withUsage(fail.With(2, "400 too many arguments"))
	}
	maps.Copy(given, p)
	if err := schema.CheckParams(allowed, given); err != nil {
		return err
	}
	return r.call(e, given)
}

// call runs an endpoint and prints what it gives. A task that fails is only a
// line on stderr: the UPID is printed all the same, and the exit code is 0.
func (r *program) call(e schema.Endpoint, p schema.Params) error {
	formatOf := p["output-format"]
	quiet := p.On("quiet")
	bare := p.On("noborder")
	for k := range outputOptions {
		delete(p, k)
	}

	got, err := e.Run(p)
	if err != nil {
		if r.UPID == "" {
			return err
		}
		fmt.Fprintln(r.Stderr, err)
	}
	if r.UPID != "" && e.Method != "get" {
		got = r.UPID
	}

	if quiet || got == nil {
		return nil
	}
	switch formatOf {
	case "json":
		r.Printf("%s\n", node.CompactJSON(got))
	case "json-pretty":
		r.Printf("%s\n", node.PerlJSON(got))
	case "yaml":
		r.Printf("---\n%s", yamlText(got, 0))
	default:
		return r.printTable(got, bare)
	}
	return nil
}

// printTable prints the output for people: a table of keys and values.
func (r *program) printTable(v any, bare bool) error {
	switch v := v.(type) {
	case string:
		r.Printf("%s\n", v)
	case map[string]any:
		if bare {
			return fail.NotSimulated("pvesh --noborder")
		}
		r.Printf("%s", boxTable(v))
	default:
		return fail.NotSimulated("pvesh's text tables of lists: use --output-format json")
	}
	return nil
}

func boxTable(m map[string]any) string {
	keyWidth := len("key")
	valueWidth := len("value")
	rows := map[string][]string{}
	for k, v := range m {
		rows[k] = strings.Split(strings.TrimSuffix(fmt.Sprint(v), "\n"), "\n")
		keyWidth = max(keyWidth, len([]rune(k)))
		for _, line := range rows[k] {
			valueWidth = max(valueWidth, len([]rune(line)))
		}
	}

	rule := func(left, line, cross, right string) string {
		return left + strings.Repeat(line, keyWidth+2) + cross + strings.Repeat(line, valueWidth+2) + right + "\n"
	}
	var b strings.Builder
	b.WriteString(rule("┌", "─", "┬", "┐"))
	fmt.Fprintf(&b, "│ %-*s │ %-*s │\n", keyWidth, "key", valueWidth, "value")
	b.WriteString(rule("╞", "═", "╪", "╡"))

	for i, k := range slices.Sorted(maps.Keys(rows)) {
		if i > 0 {
			b.WriteString(rule("├", "─", "┼", "┤"))
		}
		for j, line := range rows[k] {
			key := k
			if j > 0 {
				key = ""
			}
			fmt.Fprintf(&b, "│ %-*s │ %-*s │\n", keyWidth, key, valueWidth, line)
		}
	}
	b.WriteString(rule("└", "─", "┴", "┘"))
	return b.String()
}

// yamlText prints JSON-like data as Perl's YAML does for plain values.
func yamlText(v any, depth int) string {
	indent := strings.Repeat("  ", depth)
	var b strings.Builder
	switch v := v.(type) {
	case map[string]any:
		for _, k := range slices.Sorted(maps.Keys(v)) {
			switch v[k].(type) {
			case map[string]any, []any:
				fmt.Fprintf(&b, "%s%s:\n%s", indent, k, yamlText(v[k], depth+1))
			default:
				fmt.Fprintf(&b, "%s%s: %v\n", indent, k, v[k])
			}
		}
	case []any:
		for _, e := range v {
			text := yamlText(e, depth+1)
			b.WriteString(indent + "- " + strings.TrimPrefix(text, indent+"  "))
		}
	default:
		fmt.Fprintf(&b, "%s%v\n", indent, v)
	}
	return b.String()
}

// endpoints returns the paths of the API that the lab simulates.
func (r *program) endpoints() []schema.Endpoint {
	return slices.Concat(r.nodeEndpoints(), r.taskEndpoints(), cluster.Endpoints(r.Node), r.StorageEndpoints(), r.VMEndpoints())
}

// route finds the endpoint of a path and the values of its pattern.
func (r *program) route(method, path string) (schema.Endpoint, schema.Params, error) {
	parts := strings.Split(strings.Trim(path, "/"), "/")
	if nodeIn(path) == "localhost" {
		parts[1] = r.Config().NodeName
	}
	for _, e := range r.endpoints() {
		if e.Method != method {
			continue
		}
		if p, ok := e.Match(parts); ok {
			return e, p, nil
		}
	}
	return schema.Endpoint{}, nil, fail.NotSimulated("pvesh %s %s", method, path)
}

// nodeIn returns the node that a path names, or "".
func nodeIn(path string) string {
	if parts := strings.Split(strings.Trim(path, "/"), "/"); len(parts) > 1 && parts[0] == "nodes" {
		return parts[1]
	}
	return ""
}

var errNodeOff = errors.New("the node is off")

// onNode returns the same call on another node of the cluster. For "" and for its own node, it returns r.
func (r *program) onNode(name string) (*program, error) {
	if name == "" || name == "localhost" || name == r.Config().NodeName {
		return r, nil
	}
	s, err := node.ReadClusterState(r.Pmxcfs())
	if err != nil {
		return nil, err
	}

	for _, n := range s.Nodes {
		if n.Name != name {
			continue
		}
		other, err := r.NodeNamed(name)
		if err != nil || !n.Online {
			return nil, errNodeOff
		}
		return &program{VMs: qm.New(other.NewCall(r.Context(), r.Stdin, r.Out, r.Stderr))}, nil
	}
	return nil, fail.With(2, "hostname lookup '%s' failed - failed to get address info for: %s: Name or service not known", name, name)
}
