//go:build e2e

package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// scraper reads the metrics of a lab's controller and of one agent.
type scraper struct {
	l         *releasedLab
	addresses map[string]string // by role; none for a release without metrics
}

// series are the labels of homelab's metrics, by role and name.
type series map[string][]string

const scrapeToken = "a-token-of-the-lab-only"

func (l *releasedLab) listenForScrapes() scraper {
	l.t.Helper()
	if !l.release.has(sinceMetrics) {
		return scraper{l: l}
	}
	s := scraper{l, map[string]string{"controller": l.net + ".201:8411", "agent": l.net + ".1:8410"}}
	mustWrite(l.t, l.path("scrape.token"), scrapeToken)
	for role, daemon := range map[string]struct{ name, config string }{
		"controller": {"controller-1", "controllers/controller-1/controller.yaml"},
		"agent":      {"pve1", "hosts/pve1/agent/agent.yaml"},
	} {
		mustWrite(l.t, l.path(daemon.config), l.read(daemon.config)+`metrics: {listen: "`+s.addresses[role]+`", tokenFile: `+l.path("scrape.token")+"}\n")
		l.restartOld(role, daemon.name)
	}
	l.awaitHosts()
	return s
}

var (
	sampleLine = regexp.MustCompile(`(?m)^(homelab_\w+)(\{.*\})? `)
	labelName  = regexp.MustCompile(`[{,](\w+)="`)
)

func (s scraper) all() series {
	s.l.t.Helper()
	found := series{}
	for role := range s.addresses {
		samples := sampleLine.FindAllStringSubmatch(s.scrape(role), -1)
		if len(samples) == 0 {
			s.l.t.Fatalf("the %s has no metrics", role)
		}
		for _, sample := range samples {
			var labels []string
			for _, label := range labelName.FindAllStringSubmatch(sample[2], -1) {
				labels = append(labels, label[1])
			}
			found[role+" "+sample[1]] = labels
		}
	}
	return found
}

func (s scraper) scrape(role string) string {
	t := s.l.t
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.l.read("pki/trusted.pem")))
	client := http.Client{Timeout: hangTimeout, Transport: &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{RootCAs: roots, ServerName: role + ".homelab.internal", MinVersion: tls.VersionTLS13},
	}}

	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+s.addresses[role]+"/metrics", nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Authorization", "Bearer "+scrapeToken)
	response, err := client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatalf("metrics of the %s: io.ReadAll: %v", role, err)
	}
	if response.StatusCode != http.StatusOK {
		t.Fatalf("metrics of the %s: response.StatusCode = %v, want %v", role, response.StatusCode, http.StatusOK)
	}
	return string(text)
}

// mustStillExist wants each metric of the release, with its labels.
func (s scraper) mustStillExist(earlier series) {
	s.l.t.Helper()
	now := s.all()
	for name, was := range earlier {
		labels, ok := now[name]
		if !ok || slices.ContainsFunc(was, func(label string) bool { return !slices.Contains(labels, label) }) {
			s.l.t.Errorf("the release has %s{%s}. Now it exists: %t, with {%s}", name, strings.Join(was, ","), ok, strings.Join(labels, ","))
		}
	}
}
