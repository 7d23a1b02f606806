//go:build kubernetes

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v3"
)

// listKeys are the keys of config that take one value or a list.
var listKeys = map[string]bool{"tls-san": true, "node-label": true, "node-taint": true, "kubelet-arg": true}

// settings are the values of config.yaml and its drop-ins.
type settings map[string]any

// readSettings returns a file and those in the folder FILE.d as one YAML text.
func readSettings(file string) ([]byte, error) {
	dropIns, err := filepath.Glob(file + ".d/*")
	if err != nil {
		return nil, err
	}
	all := settings{}
	for _, name := range append([]string{file}, dropIns...) {
		if ext := filepath.Ext(name); ext != ".yaml" && ext != ".yml" {
			continue
		}
		if err := all.add(name); err != nil {
			return nil, err
		}
	}
	return yaml.Marshal(all)
}

// add reads a file. Its values replace earlier ones, except that KEY+ appends to a list.
func (s settings) add(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var values settings
	if err := yaml.Unmarshal(text, &values); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	for written, value := range values {
		key, appends := strings.CutSuffix(written, "+")
		switch {
		case !listKeys[key]:
			s[key] = value
		case appends:
			s[key] = append(asList(s[key]), asList(value)...)
		default:
			s[key] = asList(value)
		}
	}
	return nil
}

func asList(value any) []any {
	if list, ok := value.([]any); ok || value == nil {
		return list
	}
	return []any{value}
}
