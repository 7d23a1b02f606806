package spec

import "go.yaml.in/yaml/v3"

// SelftestName is the name of the temporary Spec of hlctl selftest. No other name has a dot, so no Spec of a user has this one.
const SelftestName = "selftest.tmp"

// WrittenValue returns a copy of the value below some keys, as the file has it, or nil.
func (s *Spec) WrittenValue(keys ...string) *yaml.Node {
	n := s.root
	for _, key := range keys {
		_, n = child(n, key)
		if n == nil {
			return nil
		}
	}
	return bareCopy(n)
}
