package web

import (
	"net/http"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestGuestOnAHostThatIsOffIsNotComparedAndHasNoButtons(t *testing.T) {
	f := &fakeController{status: unhealthyFleet(), plan: &homelabv1.Plan{}}
	f.status.Kept = []*homelabv1.KeptDisk{{Guest: "k3s-3", Host: "pve3"}}
	server := pagesOf(t, f, true)

	page := getPage(t, server, "/guests/k3s-3", http.StatusOK)
	wantTexts(t, page, "Not compared: the host agent on pve3 does not respond")
	wantNoTexts(t, page, "All settings match", "guest=k3s-3", "Open in Proxmox")
	wantTexts(t, getPage(t, server, "/guests/k3s-1", http.StatusOK), "All settings match", "guest=k3s-1", "Open in Proxmox")
}

func TestCardOfAHostThatIsOffSaysUnreachable(t *testing.T) {
	page := getPage(t, pagesOf(t, &fakeController{status: unhealthyFleet()}, true), "/", http.StatusOK)
	wantTexts(t, page, `pve3</a><span class="state bad">unreachable`)
}
