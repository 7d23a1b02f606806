package notify

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nicholas-fedor/shoutrrr/pkg/router"
	"github.com/nicholas-fedor/shoutrrr/pkg/types"

	"github.com/homeiac/homelab/internal/remediation"
)

const sendTimeout = 10 * time.Second

// priorities has the query parameter that sets a message's priority, for each service that has one.
var priorities = map[string]struct{ usual, critical string }{
	"gotify":   {usual: "priority=5", critical: "priority=8"}, // its Android app shows nothing for the default, 0
	"ntfy":     {critical: "priority=high"},
	"generic":  {critical: "@X-Priority=high"}, // a header, for a self-hosted ntfy
	"pushover": {critical: "priority=1"},
	"opsgenie": {critical: "priority=P1"},
}

// maxBytes has the length of the longest message for each service that refuses a longer one. The values leave room for a title.
var maxBytes = map[string]int{
	"pushover": 1024, "twilio": 1500, "discord": 2000, "signal": 2000, "bark": 3000,
	"ntfy": 4000, "telegram": 4000, "slack": 4000, "googlechat": 4000, "lark": 4000, "wecom": 4000, "mattermost": 4000, "rocketchat": 4000, "zulip": 4000,
	"generic": 4000, // it may be a self-hosted ntfy
}

// shorten cuts a text to the service's limit. A refused message would be retried for a week, and never arrive.
func (s service) shorten(text string) string {
	limit, hasLimit := maxBytes[s.kind]
	if !hasLimit || len(text) <= limit {
		return text
	}
	end := "…\n" + remediation.Status.To("for the details").String()
	return strings.ToValidUTF8(text[:limit-len(end)], "") + end
}

// send sends a text, and gives up after sendTimeout. The error does not contain the URL or a part of it.
func (s service) send(ctx context.Context, text string, critical bool) error {
	return s.sendOver(ctx, network{transport: s.newTransport()}, text, critical)
}

func (s service) sendOver(ctx context.Context, over network, text string, critical bool) error {
	to := s.target()
	to.setPriority(critical)

	// The library gets no logger, because its logs name hosts, topics and recipients.
	options := types.SenderOptions{HTTPClient: newClient(over.transport, to.restore), DialContext: over.dial, Timeout: sendTimeout}
	sender, err := router.NewWithOptions(nil, options, to.String())
	if err != nil {
		return s.redactError(err)
	}
	defer sender.Close() // MQTT would stay connected

	err = sender.SendContext(ctx, s.shorten(text), nil)[0]
	if withService, ok := errors.AsType[*types.TargetError](err); ok {
		err = withService.Err
	}

	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, router.ErrServiceTimeout):
		return fmt.Errorf("%s: timed out, so the message may not have arrived", s.kind)
	}
	return s.redactError(err)
}

// setPriority adds the priority for a message, unless the user has set a priority in the URL.
func (t *target) setPriority(critical bool) {
	parameter := priorities[t.kind].usual
	if critical {
		parameter = priorities[t.kind].critical
	}

	isSet := strings.Contains(strings.ToLower(t.query.String()), "priority=")
	if parameter != "" && !isSet {
		t.query = append(t.query, parameter)
	}
}
