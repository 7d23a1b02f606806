package notify

import (
	"context"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/test/expect"
)

// storingController knows the calls about URLs, which clitest.Fake does not.
type storingController struct {
	*clitest.Fake
	added chan string
}

var storedURL = &controllerv1.NotifyUrl{Id: "ntfy-1", Service: "ntfy", By: "admin@laptop", Added: timestamppb.New(clitest.StartTime)}

func (c storingController) AddNotifyUrl(_ context.Context, req *controllerv1.AddNotifyUrlRequest) (*controllerv1.AddNotifyUrlResponse, error) {
	c.added <- req.GetUrl() + "|" + req.GetHeartbeatUrl()
	return &controllerv1.AddNotifyUrlResponse{Url: storedURL}, nil
}

func (storingController) ListNotifyUrls(context.Context, *controllerv1.ListNotifyUrlsRequest) (*controllerv1.ListNotifyUrlsResponse, error) {
	return &controllerv1.ListNotifyUrlsResponse{Urls: []*controllerv1.NotifyUrl{{Id: "smtp-2", Service: "smtp", Configured: true}, storedURL}}, nil
}

func newRig(t *testing.T) *clitest.Rig {
	return clitest.NewRig(t, func(env *command.Env) *cobra.Command { return clitest.Root(env, Command(env)) })
}

func TestAddReadsOneURLFromStandardInput(t *testing.T) {
	r := newRig(t)
	c := storingController{Fake: r.Fake, added: make(chan string, 4)}
	r.Configure(r.Serve("controller", c))

	const url = "http://127.0.0.1/hunter2"
	for _, args := range [][]string{{"notify", "add"}, {"notify", "add", "-"}} {
		clitest.Succeeds(t, r.RunWith(t.Context(), strings.NewReader(url+"\r\n"), nil, args...), "ntfy-1")
		expect.Equal(t, "the added URL", <-c.added, url+"|")
	}
	for _, input := range []string{"", url + "\n" + url} {
		clitest.Fails(t, r.RunWith(t.Context(), strings.NewReader(input), nil, "notify", "add"), "exactly one URL")
	}
}

func TestListHasEveryFieldInJSON(t *testing.T) {
	r := newRig(t)
	r.Configure(r.Serve("controller", storingController{Fake: r.Fake}))

	var got []map[string]any
	clitest.Decode(t, r.Run("notify", "ls", "-o", "json"), &got)
	expect.DeepEqual(t, "JSON", got, []map[string]any{
		{"id": "smtp-2", "service": "smtp", "added": nil, "by": nil, "configured": true},
		{"id": "ntfy-1", "service": "ntfy", "added": "2026-03-01T14:02:00Z", "by": "admin@laptop", "configured": false},
	})
}

func TestHeartbeatIsNeverSentAsANotificationURL(t *testing.T) {
	r := newRig(t)
	c := storingController{Fake: r.Fake, added: make(chan string, 2)}
	r.Configure(r.Serve("controller", c))
	const url = "http://127.0.0.1/hunter2"

	clitest.Succeeds(t, r.Run("notify", "add", "--heartbeat", url), "first heartbeat", "a period of 1 minute", "Uptime Kuma")
	expect.Equal(t, "the request", <-c.added, "|"+url)
}
