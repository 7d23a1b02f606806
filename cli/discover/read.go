package discover

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

// Values from a host must have these forms.
var (
	bridgeForm  = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]{0,14}$`)
	storageForm = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]{0,60}[A-Za-z0-9]$`)
	wordForm    = regexp.MustCompile(`^[a-z0-9]{1,32}$`)
	versionForm = regexp.MustCompile(`^[0-9][0-9A-Za-z.~-]{0,31}$`)
	nameForm    = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?$`)
	macForm     = regexp.MustCompile(`^[0-9A-Fa-f]{2}(:[0-9A-Fa-f]{2}){5}$`)
	vlanForm    = regexp.MustCompile(`^(.+)\.([1-9][0-9]{0,3})$`)
)

// Sanitize truncates a text to 80 characters, and replaces everything but printable ASCII with question marks. The
// result cannot end a line, and so cannot escape from a YAML comment.
func Sanitize(s string) string {
	const longest = 80
	var b strings.Builder
	for _, r := range s {
		if b.Len() == longest {
			return b.String() + "..."
		}
		if r < ' ' || r > '~' {
			r = '?'
		}
		b.WriteRune(r)
	}
	return b.String()
}

// number is a number in Perl's JSON, which may also be quoted, a boolean or null.
type number int64

func (n *number) UnmarshalJSON(data []byte) error {
	text := strings.Trim(string(data), `"`)
	*n = 0 // for anything that is not a number, or is too large
	if v, err := strconv.ParseInt(text, 10, 64); err == nil {
		*n = number(v)
	} else if v, err := strconv.ParseFloat(text, 64); err == nil && v >= 0 && v <= 1<<53 {
		*n = number(v)
	} else if text == "true" {
		*n = 1
	}
	return nil
}

// inRangeOrZero returns n, or 0 if n is outside 1 to most.
func (n number) inRangeOrZero(most int64) int64 {
	if n < 1 || int64(n) > most {
		return 0
	}
	return int64(n)
}

const maxBytes = 1 << 50

// decode parses an answer as JSON.
func (o outputs) decode(t topic, into any) error {
	if err := json.Unmarshal(o[t], into); err != nil {
		return notJSONError(t, err)
	}
	return nil
}

func notJSONError(t topic, cause error) error {
	return fmt.Errorf("%s: the response is not the expected JSON: %s", t, Sanitize(cause.Error()))
}

// resource is a guest in /cluster/resources.
type resource struct {
	VMID     number `json:"vmid"`
	Type     string `json:"type"`
	Node     string `json:"node"`
	Name     string `json:"name"`
	Status   string `json:"status"`
	Template number `json:"template"`
}

const (
	kindVM        = "qemu"
	kindContainer = "lxc"
)

// guests returns the node's own guests, sorted by VMID.
func (o outputs) guests(node string) (own []resource, err error) {
	var all []resource
	if err := o.decode(resources, &all); err != nil {
		return nil, err
	}

	seen := map[number]bool{}
	for _, r := range all {
		isGuest := r.Type == kindVM || r.Type == kindContainer
		validVMID := r.VMID >= 100 && r.VMID <= 999999999
		if !isGuest || !validVMID || seen[r.VMID] {
			continue
		}
		seen[r.VMID] = true
		if r.Node == node {
			own = append(own, r)
		}
	}

	if len(own) > maxGuests {
		return nil, fmt.Errorf("the host has %d VMs and containers, more than can be read (%d)", len(own), maxGuests)
	}
	slices.SortFunc(own, func(a, b resource) int { return cmp.Compare(a.VMID, b.VMID) })
	return own, nil
}

func (o outputs) parseStatus(h *Host) error {
	var s struct {
		Manager string `json:"pveversion"` // pve-manager/VERSION/REVISION
		CPU     struct {
			CPUs number  `json:"cpus"`
			HVM  *number `json:"hvm"`
		} `json:"cpuinfo"`
		Memory struct {
			Total number `json:"total"`
			Used  number `json:"used"`
		} `json:"memory"`
		Kernel struct {
			Machine string `json:"machine"`
		} `json:"current-kernel"`
	}
	if err := o.decode(status, &s); err != nil {
		return err
	}

	h.PveVersion, _, _ = strings.Cut(strings.TrimPrefix(s.Manager, "pve-manager/"), "/")
	if !versionForm.MatchString(h.PveVersion) {
		return errors.New("not a Proxmox VE host: its status has no version")
	}

	h.Cpus = int32(s.CPU.CPUs.inRangeOrZero(4096))
	h.MemoryBytes = s.Memory.Total.inRangeOrZero(maxBytes)
	h.MemoryUsedBytes = s.Memory.Used.inRangeOrZero(maxBytes)
	h.Machine = Sanitize(s.Kernel.Machine)
	h.NoKVM = s.CPU.HVM != nil && *s.CPU.HVM == 0
	return nil
}

func (o outputs) parseStorages(h *Host) error {
	var all []struct {
		Storage string  `json:"storage"`
		Type    string  `json:"type"`
		Content string  `json:"content"`
		Active  number  `json:"active"`
		Enabled *number `json:"enabled"`
		Shared  number  `json:"shared"`
		Avail   number  `json:"avail"`
	}
	if err := o.decode(storage, &all); err != nil {
		return err
	}

	seen := map[string]bool{}
	for _, s := range all {
		disabled := s.Enabled != nil && *s.Enabled == 0
		switch {
		case !storageForm.MatchString(s.Storage) || !wordForm.MatchString(s.Type):
			h.Warnings = append(h.Warnings, fmt.Sprintf("storage %q (%s) has a name that the Spec does not allow", Sanitize(s.Storage), Sanitize(s.Type)))
			continue
		case seen[s.Storage] || disabled:
			continue
		}

		seen[s.Storage] = true
		one := &homelabv1.Storage{
			Name: s.Storage, Type: s.Type, Active: fact.No("not active"), Shared: s.Shared == 1, FreeBytes: s.Avail.inRangeOrZero(maxBytes),
			Assignment: homelabv1.Assignment_ASSIGNMENT_ALL_NODES, // the answer does not say whether the storage names this node
		}
		if s.Active == 1 {
			one.Active = fact.Yes("")
		}

		for c := range strings.SplitSeq(s.Content, ",") {
			c = strings.TrimSpace(c)
			if wordForm.MatchString(c) {
				one.Content = append(one.Content, c)
			}
		}
		slices.Sort(one.Content)
		one.Content = slices.Compact(one.Content)
		h.Storages = append(h.Storages, one)
	}

	slices.SortFunc(h.Storages, func(a, b *homelabv1.Storage) int { return strings.Compare(a.GetName(), b.GetName()) })
	return nil
}
