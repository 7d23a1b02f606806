package spec

import (
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/cloudinit/yamlnode"
)

// maxCount is the highest count of one entry.
const maxCount = maxGuests

// maxCountSum is the highest sum of counts that is expanded. A stored Spec may reach it.
const maxCountSum = 20_000

// SplitNumberedName splits a name such as worker-3 into the name of its entry and its number. ok is false for a name that no
// count gives.
func SplitNumberedName(name string) (entry string, number int, ok bool) {
	entry, digits, _ := strings.CutLast(name, "-")
	if entry == "" || digits == "" || digits[0] < '1' || digits[0] > '9' {
		return name, 0, false
	}
	number, err := strconv.Atoi(digits)
	if err != nil {
		return name, 0, false
	}
	return entry, number, true
}

func numberedName(entry string, number int) string { return entry + "-" + strconv.Itoa(number) }

// Pool returns the guests of the entry with that name, if it has a count. s may be nil.
func (s *Spec) Pool(name string) (guests []string) {
	for i := range s.counts()[name] {
		guests = append(guests, numberedName(name, i+1))
	}
	return guests
}

// PoolOf returns the name of the pool that a guest belongs to, or "".
func (s *Spec) PoolOf(guest string) string {
	if pool, number, ok := SplitNumberedName(guest); ok && number <= s.counts()[pool] {
		return pool
	}
	return ""
}

// EntriesWithout returns the entries that can replace a guest's pool, so that only that guest leaves the Spec. It returns nil
// if a lower count does that. The value of cloudInit is omitted, because it may hold secrets.
func (s *Spec) EntriesWithout(guest string) ([]byte, error) {
	pool := s.Pool(s.PoolOf(guest))
	if len(pool) == 0 || pool[len(pool)-1] == guest {
		return nil, nil
	}

	guests := mappingAt(s.root)
	for _, name := range slices.DeleteFunc(pool, func(name string) bool { return name == guest }) {
		entry := s.WrittenValue("guests", name)
		if valueAtPath(entry, "cloudInit") != nil {
			putText(entry, "cloudInit", "COPY IT FROM THE POOL")
		}
		putValue(guests, name, entry)
	}
	return yamlnode.Encode(withKey(mappingAt(guests), "guests", guests), 2)
}

// countExpander replaces the entries of the guests section that have a count with their guests.
type countExpander struct {
	*reader
	counts  map[string]int    // filled for Open.Counts
	renamed map[string]string // filled for Open.Renamed
}

// expand returns the guests section with an entry for each guest of a count.
func (x countExpander) expand(guests *yaml.Node) *yaml.Node {
	if guests.Kind != yaml.MappingNode {
		return guests
	}

	all := entries(guests)
	total := 0
	for _, e := range all {
		if _, n := child(e.value, "count"); n != nil {
			x.counts[e.key.Value], _ = x.readMapping(e.value, joinPath("guests", e.key.Value)).readInt("count")
			total += x.counts[e.key.Value]
		}
	}
	if len(x.counts) == 0 {
		return guests
	}

	x.readMapping(guests, "guests") // reports names that are there twice
	if total > maxCountSum {
		x.addFault(guests, "guests", "the counts add up to %d guests, more than the limit of %d", total, maxGuests)
		return mappingAt(guests)
	}

	overrides := x.overrides(all)
	out := mappingAt(guests)
	for _, e := range all {
		if _, counted := x.counts[e.key.Value]; counted {
			x.addGuests(out, e, overrides)
		} else if _, is := overrides[e.key.Value]; !is {
			out.Content = append(out.Content, e.key, e.value)
		}
	}
	return out
}

// overrides returns the entries that have the name of a guest of a count.
func (x countExpander) overrides(all []entry) map[string]entry {
	found := map[string]entry{}
	for _, e := range all {
		name := e.key.Value
		of, number, ok := SplitNumberedName(name)
		count, counted := x.counts[of]
		if !ok || !counted {
			continue
		}

		found[name] = e
		if _, own := x.counts[name]; own {
			x.addFault(e.key, joinPath("guests", name), "belongs to the node pool %s, so it cannot have its own count; rename it", of)
		} else if number > count {
			x.addFault(e.key, joinPath("guests", name), "%s has count %d, so this guest does not exist; remove this entry, or increase the count", of, count)
		}
	}
	return found
}

// addGuests appends the guests of a count to a guests section.
func (x countExpander) addGuests(guests *yaml.Node, e entry, overrides map[string]entry) {
	name := e.key.Value
	path := joinPath("guests", e.key.Value)
	count := x.counts[name]
	if !checkName(x.reader, e.key, path, name) {
		return
	}
	if count > 1 && !x.isSharable(e.value, path) {
		return
	}

	shared := withoutKeys(e.value, "count")
	_, was := child(shared, "was")
	renamed := was != nil && isValue(was)
	if renamed {
		x.renamed[was.Value] = name
	}

	for number := 1; number <= count; number++ {
		key := scalarAt(e.key, numberedName(name, number))
		value := shared
		if renamed {
			value = withKey(shared, "was", scalarAt(was, numberedName(was.Value, number)))
		}
		if o, ok := overrides[key.Value]; ok {
			key = o.key
			value = withOverrides(value, o.value)
		}
		guests.Content = append(guests.Content, key, value)
	}
}

// isSharable reports whether an entry has only keys that several guests can share.
func (x countExpander) isSharable(n *yaml.Node, path string) bool {
	paths := []string{"vmid", "k3s.name"}
	before := len(x.faults)
	if _, nics := child(n, "networks"); nics != nil {
		for i := range nics.Content {
			paths = append(paths, indexPath("networks", i)+".ip", indexPath("networks", i)+".mac")
		}
	}
	for _, key := range paths {
		if value := valueAtPath(n, key); value != nil && !strings.EqualFold(value.Value, "dhcp") {
			x.addFault(value, joinPath(path, key), "applies to a single guest; move it under %s-1", path)
		}
	}
	return len(x.faults) == before
}

// withOverrides returns base with the keys of top. Mappings are merged, and everything else is replaced.
func withOverrides(base, top *yaml.Node) *yaml.Node {
	if isNull(top) {
		return base
	}
	if top.Kind != yaml.MappingNode {
		return top
	}
	if slices.ContainsFunc(entries(top), func(e entry) bool { return e.key.Value == "host" || e.key.Value == "hosts" }) {
		base = withoutKeys(base, "host", "hosts")
	}
	return withoutKeys(mergeNodes(base, top), "count") // overrides reports it
}

func mergeNodes(base, top *yaml.Node) *yaml.Node {
	if base == nil || base.Kind != yaml.MappingNode || top.Kind != yaml.MappingNode {
		return top
	}
	out := mappingAt(top)
	for _, e := range entries(base) {
		if _, own := child(top, e.key.Value); own == nil {
			out.Content = append(out.Content, e.key, e.value)
		}
	}
	for _, e := range entries(top) {
		_, below := child(base, e.key.Value)
		out.Content = append(out.Content, e.key, mergeNodes(below, e.value))
	}
	return out
}

// onceForEachCount reports a fault in the entry of a count once, and not for each guest.
func onceForEachCount(faults Faults, counts map[string]int) Faults {
	first := map[Fault]int{}
	var out Faults
	for _, f := range faults {
		rest, ofGuest := strings.CutPrefix(f.Path, "guests.")
		name, key, _ := strings.Cut(rest, ".")
		of, _, ok := SplitNumberedName(name)
		if _, counted := counts[of]; !ofGuest || !ok || !counted {
			out = append(out, f)
			continue
		}

		shared := f
		shared.Path = strings.TrimSuffix("guests."+of+"."+key, ".")
		if i, seen := first[shared]; seen {
			out[i] = shared
			continue
		}
		first[shared] = len(out)
		out = append(out, f)
	}
	return out
}
