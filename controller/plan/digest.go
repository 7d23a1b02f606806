package plan

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"hash"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/loss"
	"github.com/homeiac/homelab/internal/spec"
)

// digest returns a SHA-256 in hex of what a person confirms: the actions, their targets, what they destroy,
// their order and the Spec. It omits reasons, times and measured values, which change with every observation.
func digest(steps []*homelabv1.Step, specDigest string) string {
	sorted := slices.Clone(steps)
	slices.SortFunc(sorted, func(a, b *homelabv1.Step) int { return strings.Compare(a.GetId(), b.GetId()) })

	h := sha256.New()
	fmt.Fprintf(h, "plan 5\n%s\n", specDigest)
	for _, s := range sorted {
		fmt.Fprintln(h, strings.Join(confirmedFields(s), "\x00"))
	}
	return hex.EncodeToString(h.Sum(nil))
}

// confirmedFields returns the fields of a step that the digest covers.
func confirmedFields(s *homelabv1.Step) []string {
	fields := []string{
		s.GetId(), s.GetGuest(), s.GetHost(), s.GetUuid(), s.GetImage(), joinSorted(s.GetAfter()), s.GetHolderUuid(), s.GetMemberId(),
		strings.Join(s.GetSlots(), "\x01"), s.GetImageSha256(), s.GetTemplateUuid(), s.GetStorage(), strings.Join(loss.Lines(s.GetLoss()), "\x01"),
		joinSorted(s.GetDeletes()), joinSorted(s.GetSweptSnippets()), joinSorted(s.GetSweptKeys()),
	}

	for _, set := range [][]string{s.GetPackages().GetRemovals(), s.GetPackages().GetUnneededKernels(), s.GetSafety().GetAccepted()} {
		if len(set) > 0 {
			fields = append(fields, joinSorted(set))
		}
	}
	if s.GetKeepsInstallation() && s.GetAction() == homelabv1.Action_ACTION_CLEAN {
		fields = append(fields, "keeps the installation")
	}
	if build := s.GetTemplateDisk().GetBuild(); build != "" {
		fields = append(fields, build)
	}

	if job := s.GetBackupJob(); job != nil {
		fields = append(fields, job.GetId(), fmt.Sprint(job.GetVmids()), job.GetRetention(), job.GetComment(), job.GetMountPoint())
	}
	for _, a := range s.GetPruning().GetDeletes() {
		fields = append(fields, a.GetVolid())
	}

	if restore := s.GetVmRestore(); restore != nil {
		fields = append(fields, restore.GetArchive(), joinSorted(restore.GetStorages()), s.GetEarlierVmRestore().GetArchive())
	}

	for _, t := range s.GetFiles().GetTargets() {
		fields = append(fields, s.GetFiles().GetArchive(), t.GetName(), t.GetVolume(), t.GetSource())
		if s.GetFiles().GetUndo() {
			fields = append(fields, t.GetEntry())
		}
		if t.GetAddition() != nil {
			fields = append(fields, "adds")
		}
	}

	numbers := []int32{int32(s.GetAction()), s.GetVmid(), s.GetGeneration(), s.GetHolderVmid(), int32(s.GetClone()), s.GetTemplateVmid()}
	for _, n := range numbers {
		fields = append(fields, strconv.Itoa(int(n)))
	}
	return append(fields, strconv.FormatBool(s.GetNewest()))
}

// joinSorted joins texts whose order does not matter.
func joinSorted(texts []string) string {
	sorted := slices.Clone(texts)
	slices.Sort(sorted)
	return strings.Join(sorted, "\x01")
}

// SpecDigest returns a digest of a Spec's content. Comments and the order of keys do not change it.
func SpecDigest(sp *spec.Spec) string {
	s := *sp
	s.File = ""
	s.Warnings = nil
	s.Guests = nil

	h := sha256.New()
	err := json.NewEncoder(h).Encode(&s)
	err = cmp.Or(err, hashGuests(h, sp))
	if err != nil {
		// A parsed Spec always encodes. For any other, the error's text still gives a stable digest.
		fmt.Fprint(h, err)
	}
	return hex.EncodeToString(h.Sum(nil))
}

// hashGuests writes the identity of each guest, and a digest of its other fields. Goals store the digest of their Spec,
// so this encoding must not change. In it, empty interfaces and options depend on the preceding guests.
func hashGuests(h hash.Hash, sp *spec.Spec) error {
	normalized := func(text []byte) []byte {
		return bytes.ReplaceAll(text, []byte(`Options":{}`), []byte(`Options":null`))
	}

	var noNICs []spec.NIC // null, or [] after a guest with interfaces
	var encoded []byte
	for _, name := range sp.GuestNames() {
		rest := hashIdentity(h, *sp.Guests[name])
		rest.OnUnhealthy = policyInDigest(sp.Guests[name])
		if len(rest.NICs) == 0 {
			rest.NICs = noNICs
		} else {
			noNICs = []spec.NIC{}
		}

		text, err := json.Marshal(&rest)
		if err != nil {
			return err
		}
		if !bytes.Equal(normalized(text), normalized(encoded)) {
			encoded = text
		}
		sum := sha256.Sum256(encoded)
		h.Write(sum[:])
	}
	return nil
}

// hashIdentity writes the fields that identify a guest, and returns the guest without them.
func hashIdentity(h hash.Hash, g spec.Guest) spec.Guest {
	fmt.Fprintf(h, "%s\x00%s\x00%s\x00%d\x00", g.Name, g.Was, g.Host, g.VMID)
	g.Name = ""
	g.Was = ""
	g.Host = ""
	g.VMID = 0

	g.NICs = slices.Clone(g.NICs)
	for i, nic := range g.NICs {
		fmt.Fprintf(h, "%s%s\x00", nic.Address.AppendTo(nil), nic.MAC) // unlike String, it is empty without an address
		g.NICs[i].Address = netip.Prefix{}
		g.NICs[i].MAC = ""
	}
	return g
}

// policyInDigest returns the word for a guest's policy in the digest. Stored goals have the former defaults for an omitted policy.
func policyInDigest(g *spec.Guest) spec.Policy {
	switch {
	case !g.OmitsPolicy:
		return g.OnUnhealthy
	case g.K3s == nil:
		return spec.PolicyRestart
	}
	return spec.PolicyRecreate
}
