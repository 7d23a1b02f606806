package k3s

import (
	_ "embed"
	"maps"
	"slices"
	"strings"
)

//go:embed flags.txt
var flagsText string

// flagType says how a flag takes its values. It is empty for a flag that we do not know.
type flagType string

const (
	boolFlag    flagType = "bool"      // takes a value only after an equals sign
	valueFlag   flagType = "value"     // the last value counts
	listFlag    flagType = "list"      // can be repeated
	setFlag     flagType = "set"       // also splits at commas
	addressFlag flagType = "addresses" // a set whose order matters, and which people write on one line
)

// flagInfo is a row of flags.txt.
type flagInfo struct {
	serverOnly bool
	kind       flagType
}

// flagTable has the flags by name. flagAliases maps their variables and their short names to those names.
var flagTable, flagAliases = parseFlagTable()

func parseFlagTable() (map[string]flagInfo, map[string]string) {
	table := map[string]flagInfo{}
	aliases := map[string]string{}
	for line := range strings.Lines(flagsText) {
		if row := strings.Fields(line); row[0] != "#" {
			table[row[0]] = flagInfo{serverOnly: Role(row[1]) == Server, kind: flagType(row[2])}
			aliases[row[3]] = row[0]
			aliases["-"+row[4]] = row[0]
		}
	}
	delete(aliases, "-")
	return table, aliases
}

// Flags returns the keys of config.yaml that we know, sorted.
func Flags() []string { return slices.Sorted(maps.Keys(flagTable)) }

// IsBoolean reports whether a flag takes true or false.
func IsBoolean(key string) bool { return flagTable[key].kind == boolFlag }

func splitsAtCommas(key string) bool {
	return flagTable[key].kind == setFlag || flagTable[key].kind == addressFlag
}

// isRepeatable is true for an unknown flag, so that none of its values is lost.
func isRepeatable(key string) bool {
	return flagTable[key].kind != boolFlag && flagTable[key].kind != valueFlag
}

// isForWorkers reports whether a Spec can give a setting to a worker, which exits on a key that it does not know.
func isForWorkers(key string) bool {
	flag, known := flagTable[strings.TrimSuffix(key, "+")]
	_, owned := OwnedKey(key)
	return known && !flag.serverOnly && !owned
}
