package web

import (
	"crypto/rand"
	"net/http"
	"net/url"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

// confirmationForm returns the form of a plan with the digest d1 that a fakeController has just shown.
func confirmationForm(typed ...string) url.Values {
	return url.Values{"digest": {"d1"}, "typed": typed, "confirmation": {rand.Text()}, "latest-run": {"7-failed"}}
}

func TestConfirmationActsOnce(t *testing.T) {
	f := &fakeController{status: fleetOf(3, 3), plan: &homelabv1.Plan{Digest: "d1", Steps: []*homelabv1.Step{{Action: homelabv1.Action_ACTION_STOP}}}}
	server := pagesOf(t, f, true)
	const query = "?do=restart&guest=k3s-1"
	post := func(form url.Values) (code int, path string) {
		resp, err := server.Client().PostForm(server.URL+"/apply"+query, form)
		expect.NoError(t, "PostForm", err)
		defer resp.Body.Close()
		return resp.StatusCode, resp.Request.URL.Path
	}
	wantTexts(t, getPage(t, server, "/plan"+query, http.StatusOK), `name="confirmation"`, `name="latest-run" value="7-failed"`)

	stale := confirmationForm()
	stale.Set("latest-run", "6-done")
	code, _ := post(stale)
	f.wantRefused(t, code, http.StatusConflict)

	form := confirmationForm()
	post(form)
	expect.Equal(t, "the first click is applied", f.applied != nil, true)

	f.applied = nil
	code, path := post(form)
	f.wantRefused(t, code, http.StatusOK)
	expect.Equal(t, "page of the second click", path, "/runs/7")
}
