package plan

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/loss"
	"github.com/homeiac/homelab/internal/spec"
)

// digest returns a SHA-256 in hex of what a person confirms: the actions, their targets, what they destroy,
// their order and the Spec. It leaves out reasons, times and measured values, which change with every observation.
func digest(steps []*homelabv1.Step, specDigest string) string {
	lines := make([]string, 0, len(steps))
	var line []byte
	for _, s := range steps {
		line = appendStep(line[:0], s)
		lines = append(lines, string(line))
		for _, object := range s.GetDeletes() {
			lines = append(lines, s.GetId()+"\x00deletes\x00"+object)
		}
		for _, file := range slices.Concat(s.GetSweptSnippets(), s.GetSweptKeys()) {
			lines = append(lines, s.GetId()+"\x00removes\x00"+file)
		}
	}
	slices.Sort(lines)
	h := sha256.New()
	fmt.Fprintf(h, "plan 4\n%s\n", specDigest)
	for _, text := range lines {
		line = append(append(line[:0], text...), '\n')
		h.Write(line)
	}
	return hex.EncodeToString(h.Sum(nil))
}

// appendStep appends the fields of a step that the digest covers.
func appendStep(line []byte, s *homelabv1.Step) []byte {
	after := s.GetAfter()
	if !slices.IsSorted(after) {
		after = slices.Sorted(slices.Values(after))
	}
	for _, text := range []string{
		s.GetId(), s.GetGuest(), s.GetHost(), s.GetUuid(), s.GetImage(), strings.Join(after, "\x01"), s.GetHolderUuid(), s.GetMemberId(),
		strings.Join(s.GetSlots(), "\x01"), s.GetImageSha256(), s.GetTemplateUuid(), s.GetStorage(), strings.Join(loss.Lines(s.GetLoss()), "\x01"),
	} {
		line = append(append(line, text...), 0)
	}
	for _, number := range []int32{int32(s.GetAction()), s.GetVmid(), s.GetGeneration(), s.GetHolderVmid(), int32(s.GetClone()), s.GetTemplateVmid()} {
		line = append(strconv.AppendInt(line, int64(number), 10), 0)
	}
	return strconv.AppendBool(line, s.GetNewest())
}

// SpecDigest returns a digest of a Spec's content. Comments and the order of keys do not change it.
func SpecDigest(sp *spec.Spec) string {
	s := *sp
	s.File, s.Warnings, s.Guests = "", nil, nil
	h := sha256.New()
	encoder := json.NewEncoder(h)
	err := encoder.Encode(&s)
	var line []byte
	var rest, before spec.Guest
	var restDigest [sha256.Size]byte
	for _, name := range sp.GuestNames() {
		line, rest = appendPlace(line[:0], sp.Guests[name])
		if !reflect.DeepEqual(&rest, &before) { // many guests differ only in their places, and comparing is faster than encoding
			text, restErr := json.Marshal(&rest)
			before, restDigest, err = rest, sha256.Sum256(text), cmp.Or(err, restErr)
		}
		h.Write(append(line, restDigest[:]...))
	}
	if err != nil {
		// A parsed Spec always encodes. For any other, the error's text still gives a stable digest.
		fmt.Fprint(h, err)
	}
	return hex.EncodeToString(h.Sum(nil))
}

// appendPlace appends the fields that tell a guest from others of its kind, and returns the guest without them.
func appendPlace(line []byte, g *spec.Guest) (_ []byte, rest spec.Guest) {
	line = fmt.Appendf(line, "%s\x00%s\x00%s\x00%d\x00", g.Name, g.Was, g.Host, g.VMID)
	rest = *g
	rest.Name, rest.Was, rest.Host, rest.VMID, rest.NICs = "", "", "", 0, slices.Clone(g.NICs)
	for i, nic := range g.NICs {
		line = append(append(nic.Address.AppendTo(line), nic.MAC...), 0)
		rest.NICs[i].Address, rest.NICs[i].MAC = netip.Prefix{}, ""
	}
	return line, rest
}
