//go:build bench

package test

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// A controller and an agent with one guest, while nobody asks them anything. They are watched in every way, and
// scraped once a minute, as Prometheus does by default.
func TestBenchIdleController(t *testing.T) {
	t.Parallel() // it only waits, and counts CPU time
	const span = time.Minute
	b := newBench(t, "--hosts", "1")
	b.apply()
	with, scrape := b.enableMonitoring()
	time.Sleep(15 * time.Second) // the first observation, and what the run left to do
	scrape()

	controller := b.controllerPID()
	agent, driver := b.agentOf("pve1")
	controllerShare := coreShare(t, controller)
	agentShare := coreShare(t, agent, driver)
	scrape()
	time.Sleep(span)

	cpu := controllerShare()
	b.figure(cpu < 1, "idle controller with %s: %.2f %% of a core (bound 1)", with, cpu)
	b.idleAgent("with metrics", agentShare(), resident(t, agent)+resident(t, driver))
}

// measureIdle measures the daemons of five hosts while only the controller's background observation runs.
func (b *bench) measureIdle() {
	const span = 30 * time.Second
	hosts := []string{"pve1", "pve2", "pve3", "pve4", "pve5"}
	controllerShare := coreShare(b.t, b.controllerPID())
	agentShares := map[string]func() float64{}
	for _, host := range hosts {
		agent, driver := b.agentOf(host)
		agentShares[host] = coreShare(b.t, agent, driver)
	}
	time.Sleep(span)

	var cpu float64
	var memory int64
	for _, host := range hosts {
		agent, driver := b.agentOf(host)
		cpu = max(cpu, agentShares[host]())
		memory = max(memory, resident(b.t, agent)+resident(b.t, driver))
	}
	b.idleAgent("the most of 5", cpu, memory)

	cpu = controllerShare()
	b.figure(cpu < 1, "idle controller of 5 hosts: %.2f %% of a core (bound 1)", cpu)
}

func (b *bench) idleAgent(which string, cpu float64, memory int64) {
	b.figure(cpu < 1, "idle agent with its driver, %s: %.2f %% of a core (bound 1)", which, cpu)
	b.figure(memory < 60*megabyte, "idle agent with its driver, %s: %d MB resident (bound 60)", which, memory/megabyte)
}

// controllerPID returns the process of the controller.
func (b *bench) controllerPID() int {
	return b.findDaemon("hl-controller", b.dir+"/controllers/controller-1/controller.yaml")
}

// coreShare starts a measurement. Its result returns the percentage of a core that the processes have used since.
func coreShare(t *testing.T, pids ...int) func() float64 {
	used := func() (sum time.Duration) {
		for _, pid := range pids {
			sum += cpuTime(t, pid)
		}
		return sum
	}

	began := time.Now()
	before := used()
	return func() float64 { return 100 * (used() - before).Seconds() / time.Since(began).Seconds() }
}

// enableMonitoring turns on all ways to watch a lab of one host. It returns them in words, and a scrape of both programs.
func (b *bench) enableMonitoring() (with string, scrape func()) {
	t := b.t
	token := rand.Text()
	write := func(name, text string) string {
		file := filepath.Join(b.dir, name)
		old, _ := os.ReadFile(file) // a new file has nothing
		if err := os.WriteFile(file, append(old, text...), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}

	const controller = "controllers/controller-1/controller.yaml"
	with = "metrics, web pages, notifications"
	write(controller, fmt.Sprintf("web: {address: '%s.201:8480'}\nnotify: {urls: ['ntfy://%[1]s.240/topic']}\n", b.net))
	broker := exec.CommandContext(t.Context(), "mosquitto", "-c", write("mosquitto.conf", "listener 1883 "+b.net+".240\nallow_anonymous true\n"))
	if broker.Start() == nil {
		t.Cleanup(func() { _ = broker.Wait() })
		write(controller, "mqtt: {broker: 'mqtt://"+b.net+".240'}\n")
		with += ", MQTT"
	}

	roots := x509.NewCertPool()
	tokenFile := write("scrape.token", token)
	roots.AppendCertsFromPEM([]byte(readFile(t, filepath.Join(b.dir, "pki/trusted.pem"))))
	clients := map[string]*http.Client{}
	for _, p := range []struct{ role, name, config, address string }{
		{role: "controller", name: "controller-1", config: controller, address: b.net + ".201:8411"}, {role: "agent", name: "pve1", config: "hosts/pve1/agent/agent.yaml", address: b.net + ".1:8410"},
	} {
		write(p.config, fmt.Sprintf("metrics: {listen: %q, tokenFile: %s}\n", p.address, tokenFile))
		b.run(0, "hl-lab", "fault", "--dir", b.dir, p.role+"-kill", p.name)
		b.run(0, "hl-lab", "fault", "--dir", b.dir, p.role+"-start", p.name)
		config := &tls.Config{RootCAs: roots, ServerName: p.role + ".homelab.internal", MinVersion: tls.VersionTLS13}
		clients[p.address] = &http.Client{Transport: &http.Transport{TLSClientConfig: config}}
	}

	return with, func() {
		for address, client := range clients {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+address+"/metrics", nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("Authorization", "Bearer "+token)
			resp, err := client.Do(req)
			if err != nil {
				t.Fatalf("scrape %s: %v", address, err)
			}
			if resp.StatusCode != http.StatusOK {
				t.Fatalf("scrape %s: status %s, want 200", address, resp.Status)
			}
			_, _ = io.Copy(io.Discard, resp.Body)
			_ = resp.Body.Close()
		}
	}
}
