package notify

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/nicholas-fedor/shoutrrr/pkg/router"

	"github.com/homeiac/homelab/controller/store"
)

// servicesPage documents the URL of each service.
const servicesPage = "https://shoutrrr.nickfedor.com"

// service is a receiver of notifications, or of the heartbeat.
type service struct {
	// kind is the scheme of the URL, such as ntfy, for messages. id identifies the service without revealing the URL.
	kind, id string
	url      string
	// configured is true if the controller's configuration has the URL. stored is zero unless the store has it.
	configured bool
	stored     store.NotifyURL
}

// newService checks a URL without contacting its service. The error does not quote the URL.
func newService(text string) (service, error) {
	text, err := toServiceURL(text)
	if err != nil {
		return service{}, err
	}

	u, err := url.Parse(text)
	if err != nil || !strings.HasPrefix(strings.ToLower(text), u.Scheme+"://") {
		return service{}, fmt.Errorf("the URL must have the form https://... or SERVICE://...; see %s", servicesPage)
	}
	kind, _, _ := strings.Cut(u.Scheme, "+") // generic+https
	if _, err := new(router.ServiceRouter).NewService(kind); err != nil {
		return service{}, fmt.Errorf("unknown service %q; see %s", kind, servicesPage)
	}

	s := serviceOf(kind, text)
	if _, err := new(router.ServiceRouter).Locate(s.target().String()); err != nil {
		return service{}, fmt.Errorf("the URL is not valid for %s; see %s", kind, servicesPage)
	}
	return s, nil
}

func serviceOf(kind, address string) service {
	sum := sha256.Sum256([]byte(address))
	return service{kind: kind, id: kind + "-" + hex.EncodeToString(sum[:6]), url: address}
}

func (s service) isHeartbeat() bool { return s.kind == heartbeatKind }

// indexOf returns the position of the service with an id, or -1.
func indexOf(services []service, id string) int {
	return slices.IndexFunc(services, func(s service) bool { return s.id == id })
}

func (s service) redactError(err error) error { return fmt.Errorf("%s: %s", s.kind, s.withoutURL(err)) }

// withoutURL removes every part of the URL from an error. Any part may be a secret, even the host.
func (s service) withoutURL(err error) string {
	oneLine := strings.Join(strings.Fields(err.Error()), " ")
	text := anyURL.ReplaceAllString(oneLine, "***")

	separators := "/@?&=:,#"
	if s.kind == "slack" {
		separators += "-" // the parts of its token become the path of the request
	}

	_, secrets, _ := strings.Cut(s.url, "://")
	parts := strings.FieldsFunc(secrets, func(r rune) bool { return strings.ContainsRune(separators, r) })
	for _, part := range slices.Clone(parts) {
		if plain, err := url.QueryUnescape(part); err == nil {
			parts = append(parts, plain)
		}
		if plain, err := url.PathUnescape(part); err == nil { // keeps the + of a password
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

// anyURL also matches the quoted path of a redirect, which may have our URL in any encoding.
var anyURL = regexp.MustCompile(`[a-z+]+://[^\s"']+|"/[^"]*"`)
