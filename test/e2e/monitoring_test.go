//go:build e2e

package e2e

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
)

// configure adds a line to the configuration of an agent or a controller, and restarts it.
func (l *lab) configure(role, name, line string) {
	l.t.Helper()
	file := map[string]string{"agent": "hosts/" + name + "/agent/agent.yaml", "controller": "controllers/" + name + "/controller.yaml"}[role]
	if err := os.WriteFile(l.path(file), []byte(l.read(file)+line+"\n"), 0o600); err != nil {
		l.t.Fatal(err)
	}
	l.fault(role+"-kill", name)
	l.fault(role+"-start", name)
}

// measured lets the controller and all agents of a lab be scraped, and returns the scrape_configs.
func (l *lab) measured() string {
	l.t.Helper()
	token := l.path("scrape.token")
	if err := os.WriteFile(token, []byte("a-token-of-the-lab-only\n"), 0o600); err != nil {
		l.t.Fatal(err)
	}
	var jobs strings.Builder
	listen := func(role, name, address string) {
		l.configure(role, name, fmt.Sprintf("metrics: {listen: %q, tokenFile: %s}", address, token))
		fmt.Fprintf(&jobs, `  - job_name: %s
    scheme: https
    authorization: {credentials_file: %s}
    tls_config: {ca_file: %s, server_name: %s.homelab.internal}
    static_configs: [{targets: [%q]}]
`, name, token, l.path("pki", "trusted.pem"), role, address)
	}
	listen("controller", "controller-1", l.net+".201:8411")
	for i, host := range l.hostNames() {
		listen("agent", host, fmt.Sprintf("%s.%d:8410", l.net, i+1))
	}
	return jobs.String()
}

// prometheus is a running one, by its address.
type prometheus string

// ask calls its API, and decodes the data of the answer.
func (p prometheus) ask(t *testing.T, path string, data any) error {
	t.Helper()
	resp, err := http.Get("http://" + string(p) + "/api/v1/" + path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer := struct {
		Status string
		Data   any
	}{Data: data}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil || answer.Status != "success" {
		return fmt.Errorf("%s: %q, %w", path, answer.Status, err)
	}
	return nil
}

// firing are the alerts that fire, with their summaries.
func (p prometheus) firing(t *testing.T) (names []string) {
	t.Helper()
	var got struct {
		Alerts []struct {
			State               string
			Labels, Annotations map[string]string
		}
	}
	if err := p.ask(t, "alerts", &got); err != nil {
		t.Fatal(err)
	}
	for _, a := range got.Alerts {
		if a.State == "firing" {
			names = append(names, a.Labels["alertname"]+": "+a.Annotations["summary"])
		}
	}
	return names
}

// watched starts Debian's Prometheus on the lab, with our rules and no patience.
func (l *lab) watched(program, jobs string) prometheus {
	l.t.Helper()
	rules, err := os.ReadFile("../../deploy/monitoring/homelab.rules.yml")
	if err != nil {
		l.t.Fatal(err)
	}
	for name, text := range map[string]string{
		"homelab.rules.yml": regexp.MustCompile(`for: \w+`).ReplaceAllString(string(rules), "for: 2s"),
		"prometheus.yml":    "global: {scrape_interval: 2s, evaluation_interval: 2s}\nrule_files: [homelab.rules.yml]\nscrape_configs:\n" + jobs,
	} {
		if err := os.WriteFile(l.path(name), []byte(text), 0o600); err != nil {
			l.t.Fatal(err)
		}
	}

	log, err := os.Create(l.path("log", "prometheus.log"))
	if err != nil {
		l.t.Fatal(err)
	}
	p := prometheus(l.net + ".240:9090")
	cmd := exec.CommandContext(l.t.Context(), program, "--config.file", l.path("prometheus.yml"), "--storage.tsdb.path", l.path("prometheus"),
		"--web.listen-address", string(p))
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() {
		_ = cmd.Wait()
		_ = log.Close()
	})

	l.eventually("Prometheus scrapes all", func() (bool, string) {
		var got struct {
			ActiveTargets []struct{ Health, ScrapeURL, LastError string }
		}
		if err := p.ask(l.t, "targets", &got); err != nil {
			return false, err.Error()
		}
		for _, target := range got.ActiveTargets {
			if target.Health != "up" {
				return false, fmt.Sprintf("%+v", target)
			}
		}
		return len(got.ActiveTargets) == 1+len(l.hostNames()), fmt.Sprint(got)
	})
	return p
}

// Debian's Prometheus scrapes the lab. A server that is killed raises its alert, and the alert ends when the
// server was repaired. Each query of the dashboard finds something then.
func TestPrometheusRaisesAnAlertForAKilledServer(t *testing.T) {
	program, err := exec.LookPath("prometheus")
	if err != nil {
		lacks(t, "prometheus")
	}

	begin(t)
	l := newLab(t, options{hosts: 3})
	p := l.watched(program, l.measured())
	spec := l.hasty(l.spec)
	l.mustApply(spec, 0)
	l.eventually("no alert", func() (bool, string) {
		var seen struct{ Result []any }
		err := p.ask(t, "query?query="+url.QueryEscape(`homelab_guest_health{health="healthy"} == 1`), &seen)
		firing := p.firing(t)
		return err == nil && len(seen.Result) == 3 && len(firing) == 0, fmt.Sprint(err, seen, firing)
	})

	l.fault("guest-crash", "k3s-2")
	const want = "HomelabGuestUnhealthy: Guest k3s-2 on pve2 is unhealthy"
	l.eventually(want, func() (bool, string) {
		firing := strings.Join(p.firing(t), "; ")
		return strings.Contains(firing, want), firing
	})

	l.mustApply(spec, 0)
	l.eventually("the alert ends", func() (bool, string) {
		firing := strings.Join(p.firing(t), "; ")
		return firing == "", firing
	})

	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	text, err := os.ReadFile("../../deploy/monitoring/grafana-dashboard.json")
	if err == nil {
		err = json.Unmarshal(text, &board)
	}
	if err != nil {
		t.Fatal(err)
	}

	for _, panel := range board.Panels {
		for _, target := range panel.Targets {
			query := strings.NewReplacer("$__rate_interval", "5m").Replace(target.Expr)
			var found struct{ Result []any }
			if err := p.ask(t, "query?query="+url.QueryEscape(query), &found); err != nil {
				t.Fatalf("%s: ask: %v\n%s", panel.Title, err, query)
			}
			if len(found.Result) == 0 {
				t.Errorf("%s: %s finds nothing, want a series", panel.Title, query)
			}
		}
	}
}

// A server that is killed gives one notification, and one when it was repaired. The receiver takes them as an
// ntfy server does.
func TestAKilledServerGivesOneNotificationAndOneWhenItIsWell(t *testing.T) {
	begin(t)
	var mu sync.Mutex
	var got []string
	password := rand.Text()
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		got = append(got, r.URL.Path+" "+string(text))
		fmt.Fprint(w, "{}")
	}))
	defer receiver.Close()

	l := newLab(t, options{hosts: 3})
	received := func(n int, words string) {
		t.Helper()
		l.eventually(words, func() (bool, string) {
			mu.Lock()
			defer mu.Unlock()
			return len(got) == n && strings.Contains(got[n-1], words), strings.Join(got, "\n")
		})
	}

	l.configure("controller", "controller-1", fmt.Sprintf(`notify: {urls: ["ntfy://homelab:%s@%s/my-topic?scheme=http"]}`, password, receiver.Listener.Addr()))
	l.eventually("the test message is sent", func() (bool, string) {
		r := l.hlctl("notify", "test") // until the controller is up, nothing is sent
		return r.exit == 0, r.String()
	})
	received(1, "/my-topic homelab: This is a test")

	spec := l.hasty(l.spec)
	l.mustApply(spec, 0)
	l.mustBeHealthy(names(3)...)
	l.fault("guest-crash", "k3s-2")
	received(2, "homelab: k3s-2 is stopped: crashed")
	l.mustApply(spec, 0)
	received(3, "homelab: Guest k3s-2 is healthy again")
	if log := l.read("log/controller-1.log"); strings.Contains(log, password) || strings.Contains(log, "my-topic") {
		t.Error("the controller's log has the secrets of the URL")
	}
}
