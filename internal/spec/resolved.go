package spec

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/cloudinit/yamlnode"
)

// Assigned holds the values that a guest got when its VM was created.
type Assigned struct {
	VMID int32
	MACs []string
}

// Resolved returns the text from which a complete Spec was made, with all automatically assigned values written in. Aliases
// are expanded, and keys are spelt as in the reference. The guests of a pool get entries beside that of the pool,
// with only the values that were assigned to them.
func (s *Spec) Resolved(written []byte, assigned map[string]Assigned) ([]byte, error) {
	root, _, faults := parseDocument(s.File, written, storedText)
	if err := faults.Err(); err != nil {
		return nil, err
	}
	var frame yaml.Node // has the comments above and below the root
	if err := yaml.Unmarshal(written, &frame); err != nil {
		return nil, err
	}

	complete := withoutKeys(s.root)
	guests := ensureOwnMapping(complete, "guests")
	for i := 0; i < len(guests.Content); i += 2 {
		name := guests.Content[i].Value
		entry := s.resolvedGuest(name, guests.Content[i+1], assigned[name])
		if pool, _, ok := SplitNumberedName(name); ok && valueAtPath(root, "guests."+pool+".count") != nil {
			// Each guest derives its "was" from the pool's.
			entry = dropInherited(withoutKeys(entry, "was"), valueAtPath(root, "guests."+pool))
		}
		guests.Content[i+1] = entry
	}

	frame.Content[0] = withCompletedValues(root, complete)
	return yamlnode.Encode(&frame, 2)
}

func (s *Spec) resolvedGuest(name string, entry *yaml.Node, a Assigned) *yaml.Node {
	// A copy of cloudInit would be merged with that of the pool, and so get another digest.
	entry = withoutKeys(s.choices[name].withPlace(entry), "cloudInit")
	if a.VMID != 0 && s.Guests[name].VMID == 0 {
		putText(entry, "vmid", strconv.Itoa(int(a.VMID)))
	}
	if nics := cmp.Or(valueAtPath(entry, "networks"), valueAtPath(s.root, "defaults.networks")); nics != nil && len(a.MACs) > 0 {
		macs := slices.Clone(a.MACs)
		for i, nic := range s.Guests[name].NICs[:min(len(macs), len(s.Guests[name].NICs))] {
			macs[i] = cmp.Or(nic.MAC, macs[i])
		}
		putValue(entry, "networks", completeItems(nics, "mac", macs))
	}
	return entry
}

// dropInherited returns a guest's entry without the values that it inherits from its pool. A copy would override later
// changes of the pool. A list that differs stays whole, because lists are not merged.
func dropInherited(guest, pool *yaml.Node) *yaml.Node {
	if guest.Kind != yaml.MappingNode || pool.Kind != yaml.MappingNode {
		return guest
	}

	own := mappingAt(guest)
	for _, e := range entries(guest) {
		_, inherited := child(pool, e.key.Value)
		switch {
		case inherited == nil:
			own.Content = append(own.Content, e.key, e.value)
		case !sameNode(inherited, e.value):
			own.Content = append(own.Content, e.key, dropInherited(e.value, inherited))
		}
	}
	return own
}

// withCompletedValues returns a written node with the values of a complete one, which may be nil. The keys of a mapping keep their order
// and their comments.
func withCompletedValues(written, complete *yaml.Node) *yaml.Node {
	unchanged := complete == nil || sameNode(written, complete)
	isBlock := written.Kind == yaml.MappingNode && written.Style&yaml.FlowStyle == 0 && len(written.Content) > 0
	switch {
	case unchanged && written.Kind == yaml.SequenceNode && written.Style&yaml.FlowStyle == 0:
		list := bareCopy(written)
		for i, item := range written.Content {
			list.Content[i] = withCompletedValues(item, nil)
			list.Content[i].HeadComment = commentsOf(item)
		}
		return list
	case unchanged && !isBlock:
		return bareCopy(written)
	case !unchanged && written.Kind != yaml.MappingNode:
		return bareCopy(complete)
	}

	out := mappingAt(written)
	rest := valuesOf(complete)
	for _, e := range entries(written) {
		key := bareCopy(e.key)
		value := withCompletedValues(e.value, rest[key.Value])
		key.HeadComment = strings.TrimSpace(commentsOf(e.key) + "\n" + commentsOf(e.value))
		key.FootComment = e.key.FootComment
		out.Content = append(out.Content, key, value)
		delete(rest, key.Value)
	}
	for _, e := range entries(cmp.Or(complete, written)) {
		if rest[e.key.Value] != nil {
			out.Content = append(out.Content, bareCopy(e.key), bareCopy(e.value))
		}
	}
	return out
}

// commentsOf returns the comments above and beside a node. All go above it, because a line may become a block.
func commentsOf(n *yaml.Node) string { return strings.TrimSpace(n.HeadComment + "\n" + n.LineComment) }
