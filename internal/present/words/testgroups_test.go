package words

import (
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestRefusalIsSaidOnceForAGuest(t *testing.T) {
	var names []string
	for _, group := range GroupUnreadVolumes([]*homelabv1.VolumeTest{
		{Name: "apps/a", Guest: "worker", Reason: "the guest does not run"},
		{Name: "apps/b", Guest: "worker", Reason: "the guest does not run"},
		{Name: "apps/c", Guest: "server", Reason: "the guest does not run"},
		{Name: "web:/a", Guest: "web", Content: &homelabv1.VolumeContent{Files: 1}},
		{Name: "web:/b", Guest: "web", Content: &homelabv1.VolumeContent{Files: 2}},
	}) {
		names = append(names, strings.Join(group.Names, ", "))
	}

	expect.DeepEqual(t, "the groups", names, []string{"apps/a, apps/b", "apps/c", "web:/a", "web:/b"})
}
