//go:build e2e

package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
)

// series are the labels of homelab's metrics, by role and name.
type series map[string][]string

const scrapeToken = "a-token-of-the-lab-only"

// metricsPorts are the ports of the first machine's daemons, by role.
var metricsPorts = map[string]string{"controller": "8411", "agent": "8410"}

// enableMetrics makes the daemons of the first machine serve metrics.
func (s *site) enableMetrics() {
	s.t.Helper()
	m := s.machines[0]
	for role, port := range metricsPorts {
		state := "/var/lib/hl-" + role + "/"
		token := state + "metrics.token"
		m.mustRunAsRoot(fmt.Sprintf("umask 77; cat >%s && chown --reference %s %[1]s", token, state), scrapeToken)
		m.mustRunAsRoot(fmt.Sprintf("cat >>/etc/homelab/%s.yaml && systemctl restart hl-%[1]s", role),
			fmt.Sprintf("metrics: {listen: %q, tokenFile: %s}\n", net.JoinHostPort(m.address, port), token))
	}
	s.awaitOnline(pveNames(3)...)
}

var (
	sampleLine = regexp.MustCompile(`(?m)^(homelab_\w+)(\{.*\})? `)
	labelName  = regexp.MustCompile(`[{,](\w+)="`)
)

func (s *site) scrapeMetrics() series {
	s.t.Helper()
	found := series{}
	for role := range metricsPorts {
		samples := sampleLine.FindAllStringSubmatch(s.scrape(role), -1)
		if len(samples) == 0 {
			s.t.Fatalf("the %s has no metrics", role)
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

func (s *site) scrape(role string) string {
	t := s.t
	t.Helper()
	m := s.machines[0]
	ca, err := os.ReadFile(s.path("home", "ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	client := http.Client{Timeout: hangTimeout, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return inNetwork(m, func() (net.Conn, error) { return new(net.Dialer).DialContext(ctx, network, address) })
		},
		TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: role + ".homelab.internal", MinVersion: tls.VersionTLS13},
	}}

	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+net.JoinHostPort(m.address, metricsPorts[role])+"/metrics", nil)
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

// mustStillExport wants each metric of the release, with its labels.
func (s *site) mustStillExport(earlier series) {
	s.t.Helper()
	now := s.scrapeMetrics()
	for name, was := range earlier {
		labels, ok := now[name]
		if !ok || slices.ContainsFunc(was, func(label string) bool { return !slices.Contains(labels, label) }) {
			s.t.Errorf("the release has %s{%s}. Now it exists: %t, with {%s}", name, strings.Join(was, ","), ok, strings.Join(labels, ","))
		}
	}
}
