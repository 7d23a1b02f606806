package plan

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/loss"
	"github.com/homeiac/homelab/internal/spec"
)

// digest returns a SHA-256 in hex of what a person confirms: the actions, their targets, what they destroy,
// their order and the Spec. It leaves out reasons, times and measured values, which change with every observation.
func digest(steps []*homelabv1.Step, specDigest string) string {
	lines := make([]string, 0, len(steps))
	for _, s := range steps {
		after := slices.Clone(s.GetAfter())
		slices.Sort(after)
		lines = append(lines, fmt.Sprintf("%s\x00%d\x00%s\x00%s\x00%d\x00%s\x00%s\x00%d\x00%s\x00%d\x00%s\x00%s\x00%s\x00%s\x00%d\x00%d\x00%s\x00%s\x00%t",
			s.GetId(), s.GetAction(), s.GetGuest(), s.GetHost(), s.GetVmid(), s.GetUuid(), s.GetImage(), s.GetGeneration(), strings.Join(after, "\x01"),
			s.GetHolderVmid(), s.GetHolderUuid(), s.GetMemberId(), strings.Join(s.GetSlots(), "\x01"),
			s.GetImageSha256(), s.GetClone(), s.GetTemplateVmid(), s.GetTemplateUuid(), s.GetStorage(), s.GetNewest())+strings.Join(loss.Lines(s.GetLoss()), "\x01"))
	}
	for _, s := range steps {
		for _, object := range s.GetDeletes() {
			lines = append(lines, s.GetId()+"\x00deletes\x00"+object)
		}
		for _, file := range slices.Concat(s.GetSweptSnippets(), s.GetSweptKeys()) {
			lines = append(lines, s.GetId()+"\x00removes\x00"+file)
		}
	}
	slices.Sort(lines)
	h := sha256.New()
	fmt.Fprintf(h, "plan 3\n%s\n", specDigest)
	for _, line := range lines {
		fmt.Fprintln(h, line)
	}
	return hex.EncodeToString(h.Sum(nil))
}

// SpecDigest returns a digest of a Spec's content. Comments and the order of keys do not change it.
func SpecDigest(sp *spec.Spec) string {
	s := *sp
	s.File, s.Warnings = "", nil
	h := sha256.New()
	if err := json.NewEncoder(h).Encode(&s); err != nil {
		// A parsed Spec always encodes. For any other, the error's text still gives a stable digest.
		fmt.Fprint(h, err)
	}
	return hex.EncodeToString(h.Sum(nil))
}
