package status

import (
	"cmp"
	"slices"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// imageStatuses returns the status of the image files on the hosts that answer.
func imageStatuses(f Facts) []*controllerv1.ImageStatus {
	var list []*controllerv1.ImageStatus
	for _, s := range f.Hosts {
		if !problem.IsReachable(s) {
			continue
		}

		host := s.GetName()
		templates := make(map[string]int32)
		for _, vm := range s.GetObservation().GetVms() {
			m, err := mark.Parse(vm.GetMark())
			if err != nil || !vm.GetTemplate() {
				continue
			}
			if digits, ok := mark.TemplateOf(m.Guest); ok && f.VerifyMark(vm, m.Guest).Ours {
				templates[digits] = vm.GetVmid()
			}
		}

		for _, i := range s.GetObservation().GetImages() {
			list = append(list, &controllerv1.ImageStatus{
				Name: i.GetName(), Host: host, Storage: i.GetStorage(), Type: i.GetType(), Format: i.GetFormat(), Bytes: i.GetBytes(),
				DoneBytes: i.GetBytes(), Sha256: i.GetSha256(), Verification: i.GetVerification(), Compression: i.GetCompression(),
				Template: templates[i.GetSha256()[:min(len(i.GetSha256()), 12)]], Current: f.isCurrent(i.GetName(), i.GetSha256()),
			})
		}
		for _, p := range s.GetObservation().GetImageParts() {
			list = append(list, &controllerv1.ImageStatus{
				Name: p.GetName(), Host: host, Storage: p.GetStorage(), Type: p.GetType(), Bytes: p.GetBytes(), DoneBytes: p.GetDoneBytes(),
				Sha256: p.GetSha256(), Verification: homelabv1.Verification_VERIFICATION_NO, Active: p.GetActive(),
				Current: f.isCurrent(p.GetName(), p.GetSha256()),
			})
		}
	}

	slices.SortFunc(list, compareImages)
	return list
}

// isCurrent reports whether a file is the one that an image's name stands for in any Spec. For an image that a Spec does not
// name, that is the file that was fetched last.
func (f Facts) isCurrent(name, sha256 string) bool {
	if len(f.Specs) == 0 {
		return sha256 != "" && f.Images[name].SHA256 == sha256
	}
	return sha256 != "" && slices.ContainsFunc(f.Specs, func(s Spec) bool {
		want := s.Assessed.Desired
		if image := want.Spec.Images[name]; image != nil {
			return want.CurrentImage(image).SHA256 == sha256
		}
		return want.Images[name].SHA256 == sha256
	})
}

func compareImages(a, b *controllerv1.ImageStatus) int {
	return cmp.Or(cmp.Compare(a.GetName(), b.GetName()), cmp.Compare(a.GetHost(), b.GetHost()), cmp.Compare(a.GetStorage(), b.GetStorage()),
		cmp.Compare(a.GetSha256(), b.GetSha256()))
}
