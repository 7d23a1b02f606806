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
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/homeiac/homelab/test/expect"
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

// enableScraping lets the controller and all agents of a lab be scraped, and returns the scrape_configs.
func (l *lab) enableScraping() string {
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

// prometheus is the address of a running Prometheus.
type prometheus string

// callAPI calls its API, and decodes the data of the answer.
func (p prometheus) callAPI(t *testing.T, path string, data any) error {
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

// firingAlerts returns the alerts that fire, with their summaries.
func (p prometheus) firingAlerts(t *testing.T) (names []string) {
	t.Helper()
	var got struct {
		Alerts []struct {
			State               string
			Labels, Annotations map[string]string
		}
	}
	if err := p.callAPI(t, "alerts", &got); err != nil {
		t.Fatal(err)
	}
	for _, a := range got.Alerts {
		if a.State == "firing" {
			names = append(names, a.Labels["alertname"]+": "+a.Annotations["summary"])
		}
	}
	return names
}

// startPrometheus starts Debian's Prometheus on the lab, with our alert rules but without their delays.
func (l *lab) startPrometheus(program, jobs string) prometheus {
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

	p := prometheus(l.net + ".240:9090")
	startProgram(l.t, l.dir, program, "--config.file", "prometheus.yml", "--storage.tsdb.path", "prometheus", "--web.listen-address", string(p))

	l.eventually("Prometheus scrapes all", func() (bool, string) {
		var got struct {
			ActiveTargets []struct{ Health, ScrapeURL, LastError string }
		}
		if err := p.callAPI(l.t, "targets", &got); err != nil {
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

// ntfyTopic receives notifications as an ntfy server does.
type ntfyTopic struct {
	mu       sync.Mutex
	messages string
}

func (n *ntfyTopic) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	text, _ := io.ReadAll(r.Body)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.messages += string(text) + "\n"
	fmt.Fprint(w, "{}")
}

// awaitOnce waits until each text has arrived exactly once.
func (n *ntfyTopic) awaitOnce(l *lab, texts ...string) {
	l.t.Helper()
	for _, text := range texts {
		l.eventually("one notification with "+text, func() (bool, string) {
			n.mu.Lock()
			defer n.mu.Unlock()
			return strings.Count(n.messages, text) == 1, n.messages
		})
	}
}

func TestMonitoringReportsACrashAndItsRepair(t *testing.T) {
	program := needsProgram(t, "prometheus")
	runInParallel(t)
	topic := new(ntfyTopic)
	receiver := httptest.NewServer(topic)
	t.Cleanup(receiver.Close)

	l := newLab(t, options{hosts: 2})
	password := rand.Text()
	l.configure("controller", "controller-1", fmt.Sprintf(`notify: {urls: ["ntfy://homelab:%s@%s/my-topic?scheme=http"]}`, password, receiver.Listener.Addr()))
	jobs := l.enableScraping()
	l.awaitOnline(l.hostNames()...)

	l.mustApply(l.spec, 0)

	l.stage("a crash raises an alert and a notification", func(l *lab) {
		p := l.startPrometheus(program, jobs)
		crashIsReported(l, p, topic)
		grafanaQueriesFindSeries(l, p)
	})
	l.stage("the repair is notified once", func(l *lab) {
		l.mustSay(l.hlctl("notify", "test"), 0)
		topic.awaitOnce(l, "This is a test", "k3s-2 is healthy again", "It has a new system disk", "k3s-2 is stopped: crashed")
		expect.Absent(l.t, l.read("log/controller-1.log"), password, "my-topic")
	})
	l.stage("MQTT has the state of the fleet", mqttHasTheState)
	l.stage("a new MQTT broker learns of outages", mqttFollowsOutages)
}

func crashIsReported(l *lab, p prometheus, topic *ntfyTopic) {
	t := l.t
	l.eventually("no alert", func() (bool, string) {
		var seen struct{ Result []any }
		err := p.callAPI(t, "query?query="+url.QueryEscape(`homelab_guest_health{health="healthy"} == 1`), &seen)
		firing := p.firingAlerts(t)
		return err == nil && len(seen.Result) == 2 && len(firing) == 0, fmt.Sprint(err, seen, firing)
	})

	l.fault("guest-crash", "k3s-2")
	const want = "HomelabGuestUnhealthy: Guest k3s-2 on pve2 is unhealthy"
	l.eventually(want, func() (bool, string) {
		firing := strings.Join(p.firingAlerts(t), "; ")
		return strings.Contains(firing, want), firing
	})
	topic.awaitOnce(l, "k3s-2 is stopped: crashed")

	l.mustApply(l.spec, 0)
	l.eventually("the alert ends", func() (bool, string) {
		firing := strings.Join(p.firingAlerts(t), "; ")
		return firing == "", firing
	})
}

func grafanaQueriesFindSeries(l *lab, p prometheus) {
	t := l.t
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
			l.eventually("a series for "+panel.Title, func() (bool, string) {
				var found struct{ Result []any }
				err := p.callAPI(t, "query?query="+url.QueryEscape(query), &found)
				return len(found.Result) > 0, fmt.Sprint(query, " ", err)
			})
		}
	}
}
