package node

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// CompactJSON returns JSON as Perl's canonical JSON prints it: sorted, no spaces,
// no escapes for HTML.
func CompactJSON(v any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(v)
	return strings.TrimSuffix(b.String(), "\n")
}

// PerlJSON returns JSON as Perl's pretty printer lays it out.
func PerlJSON(v any) string { return perlValue(v, 0) }

func perlValue(v any, depth int) string {
	indent := strings.Repeat("   ", depth+1)
	end := strings.Repeat("   ", depth)
	switch v := v.(type) {
	case map[string]any:
		if len(v) == 0 {
			return "{}"
		}
		var parts []string
		for _, k := range slices.Sorted(maps.Keys(v)) {
			parts = append(parts, indent+CompactJSON(k)+" : "+perlValue(v[k], depth+1))
		}
		return "{\n" + strings.Join(parts, ",\n") + "\n" + end + "}"
	case []any:
		if len(v) == 0 {
			return "[]"
		}
		var parts []string
		for _, e := range v {
			parts = append(parts, indent+perlValue(e, depth+1))
		}
		return "[\n" + strings.Join(parts, ",\n") + "\n" + end + "]"
	case float64:
		if v == float64(int64(v)) {
			return strconv.FormatInt(int64(v), 10)
		}
	}
	return CompactJSON(v)
}
