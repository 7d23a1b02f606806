package notify

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/nicholas-fedor/shoutrrr"
	"github.com/nicholas-fedor/shoutrrr/pkg/router"
)

// service is a receiver of notifications.
type service struct {
	// kind is the scheme of the URL, such as ntfy, for messages. id identifies the service in the store without
	// revealing the URL.
	kind, id string
	url      string
}

func newService(text string) (service, error) {
	kind, _, ok := strings.Cut(text, "://")
	kind, _, _ = strings.Cut(kind, "+") // generic+https
	if _, err := url.Parse(text); err != nil || !ok {
		return service{}, fmt.Errorf("the URL must have the form SERVICE://...; see https://shoutrrr.nickfedor.com")
	}
	// Check only the scheme here, because some services connect as soon as they are created.
	if _, err := new(router.ServiceRouter).NewService(kind); err != nil {
		return service{}, fmt.Errorf("unknown service %q; see https://shoutrrr.nickfedor.com", kind)
	}
	sum := sha256.Sum256([]byte(text))
	return service{kind: kind, id: kind + "-" + hex.EncodeToString(sum[:6]), url: text}, nil
}

// send sends a text. The error does not contain the URL or a part of it.
func (s service) send(text string) error {
	sender, err := shoutrrr.CreateSender(s.url)
	if err != nil {
		return s.redactError(err)
	}
	for _, err := range sender.Send(text, nil) {
		if err != nil {
			return s.redactError(err)
		}
	}
	return nil
}

func (s service) redactError(err error) error { return fmt.Errorf("%s: %s", s.kind, s.withoutURL(err)) }

// withoutURL removes every part of the URL from an error. Any part may be a secret, even the host.
func (s service) withoutURL(err error) string {
	oneLine := strings.Join(strings.Fields(err.Error()), " ")
	text := anyURL.ReplaceAllString(oneLine, "***")

	_, secrets, _ := strings.Cut(s.url, "://")
	parts := strings.FieldsFunc(secrets, func(r rune) bool { return strings.ContainsRune("/@?&=:,", r) })
	for _, part := range slices.Clone(parts) {
		if plain, err := url.QueryUnescape(part); err == nil {
			parts = append(parts, plain)
		}
	}

	slices.SortFunc(parts, func(a, b string) int { return len(b) - len(a) })
	for _, part := range parts {
		if len(part) > 3 {
			text = strings.ReplaceAll(text, part, "***")
		}
	}
	return text
}

var anyURL = regexp.MustCompile(`[a-z+]+://[^\s"']+`)
