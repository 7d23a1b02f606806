package homeassistant

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/controller/publish/homeassistant/mqtttest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/config"
	"github.com/homeiac/homelab/internal/present/problem/problemtest"
	"github.com/homeiac/homelab/internal/pve/mark"
)

func newKey(t *testing.T) mark.Key {
	t.Helper()
	key, err := mark.NewKey([]byte(rand.Text() + rand.Text())[:mark.KeySize])
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// fleetOf returns the status of one host with healthy guests.
func fleetOf(guests ...string) *controllerv1.StatusResponse {
	s := &controllerv1.StatusResponse{Fleet: "home", Hosts: []*homelabv1.HostStatus{{Name: "pve1", State: homelabv1.HostState_HOST_STATE_ONLINE}}}
	for _, name := range guests {
		s.Guests = append(s.Guests, &controllerv1.GuestStatus{Name: name, Host: "pve1", Vmid: 201, Health: controllerv1.Health_HEALTH_HEALTHY})
	}
	return s
}

const healthy = `{"state":"healthy","problem":"OFF","reason":"","host":"pve1","vmid":201}`

// controller is a publisher that runs.
type controller struct {
	*Publisher
	seen atomic.Pointer[controllerv1.StatusResponse]
	stop func()
}

func start(t *testing.T, cfg Config, key mark.Key, s *controllerv1.StatusResponse) *controller {
	t.Helper()
	c := new(controller)
	var err error
	if c.Publisher, err = New(cfg, "home", key, c.seen.Load, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = c.Run(ctx) })
	c.stop = func() { cancel(); running.Wait() }
	t.Cleanup(c.stop)
	c.setStatus(s)
	return c
}

func (c *controller) setStatus(s *controllerv1.StatusResponse) {
	c.seen.Store(s)
	c.Refresh()
}

func TestPublisherSendsOnlyChanges(t *testing.T) {
	b := mqtttest.NewBroker(t, "")
	c := start(t, Config{Broker: b.URL}, newKey(t), fleetOf("web", "db"))
	b.Await(t, c.topics.availabilityTopic(), online)
	b.Await(t, "homeassistant/binary_sensor/"+c.topics.id+"/guest-db/config", strings.ReplaceAll(
		`{"availability_topic":"homelab/ID/status",`+
			`"device":{"identifiers":["ID_guest-db"],"manufacturer":"homelab","model":"VM","name":"db","via_device":"ID_host-pve1"},`+
			`"device_class":"problem","name":"Problem","state_topic":"homelab/ID/guest-db","unique_id":"ID_guest-db_problem",`+
			`"value_template":"{{ value_json.problem }}"}`, "ID", c.topics.id))

	ill := fleetOf("web", "db")
	ill.Guests[1].Health = controllerv1.Health_HEALTH_UNWELL
	ill.Guests[1].Reason = "k3s has failed\na line of its log"
	c.setStatus(ill)
	db := c.topics.stateTopic("guest-db")
	const hangs = `{"state":"unwell","problem":"ON","reason":"db is unresponsive: k3s has failed","kind":"guest-hangs","severity":"critical","command":"hlctl plan","host":"pve1","vmid":201}`
	if sent := b.Await(t, db, hangs); !slices.Equal(sent, []string{c.topics.stateTopic("fleet"), db}) {
		t.Errorf("published: %q", sent)
	}
	c.stop()
	b.Await(t, c.topics.availabilityTopic(), offline)
}

func TestGuestThatLeftMeanwhileIsRemovedFromItsOwnFleetOnly(t *testing.T) {
	b := mqtttest.NewBroker(t, "")
	key := newKey(t)
	cfg := Config{Broker: b.URL}
	ours := start(t, cfg, key, fleetOf("web", "db"))
	other := start(t, cfg, newKey(t), fleetOf("db"))
	for _, c := range []*controller{ours, other} {
		b.Await(t, c.topics.availabilityTopic(), online)
		c.stop()
	}
	start(t, cfg, key, fleetOf("web"))
	for _, topic := range []string{ours.topics.configTopic("sensor", "guest-db"), ours.topics.configTopic("binary_sensor", "guest-db"), ours.topics.stateTopic("guest-db")} {
		b.Await(t, topic, "")
	}
	b.Await(t, ours.topics.stateTopic("guest-web"), healthy)
	b.Await(t, other.topics.stateTopic("guest-db"), healthy)
}

func TestFleetStaysOnlineWhenOneOfTwoControllersEnds(t *testing.T) {
	b := mqtttest.NewBroker(t, "")
	key := newKey(t)
	first := start(t, Config{Broker: b.URL}, key, fleetOf())
	b.Await(t, first.topics.availabilityTopic(), online)
	second := start(t, Config{Broker: b.URL}, key, fleetOf("web"))
	b.Await(t, second.topics.stateTopic("guest-web"), healthy)
	first.stop()
	b.Await(t, second.topics.availabilityTopic(), online)
}

func TestPasswordIsTested(t *testing.T) {
	b := mqtttest.NewBroker(t, rand.Text())
	for saved, want := range map[string]string{"\ufeff" + b.Password + "\r\n": "", rand.Text(): "mqtt: not Authorized"} {
		file := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(file, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		c := start(t, Config{Broker: b.URL, Username: "homelab", PasswordFile: file}, newKey(t), nil)
		if got := c.Test(t.Context()).GetError(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestOnlyAnOutageTurnsTheSensorOfADeviceOn(t *testing.T) {
	f := problemtest.Healthy(time.Now())
	f.PowerOffHosts(1)
	f.Drain(4)
	f.Stop(5)
	f.Storage(2).FreeBytes = 5 << 30
	f.Host(3).Spare = true

	got := map[string]string{}
	for _, m := range (topics{id: "x"}).statusMessages(f.Status, time.Now()) {
		var d device
		if name, ok := strings.CutPrefix(m.topic, "homelab/x/"); ok && json.Unmarshal([]byte(m.payload), &d) == nil {
			got[name] = strings.TrimSpace(d.State + " " + d.Problem + " " + string(d.Kind))
		}
	}

	want := map[string]string{
		"fleet": "critical ON host-silent", "cluster": "quorum OFF quorum-at-risk",
		"host-pve1": "silent ON host-silent", "guest-k3s-1": "unknown None guest-unknown",
		"host-pve2": "online OFF storage-filling", "guest-k3s-2": "healthy OFF", "guest-k3s-3": "healthy OFF",
		"host-pve4": "drained OFF host-drained", "guest-k3s-4": "standby OFF",
		"host-pve5": "online OFF", "guest-k3s-5": "unwell OFF guest-stopped",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("device states (-want +got):\n%s", diff)
	}
}

func TestInvalidConfigSaysWhatToWrite(t *testing.T) {
	for text, want := range map[string]string{
		`{broker: "192.0.2.20:1883"}`:                         "like mqtt://192.0.2.20",
		`{username: homelab}`:                                 "like mqtt://192.0.2.20",
		`{broker: "mqtt://homelab:PASSWORD@192.0.2.20"}`:      "mqtt.passwordFile",
		`{broker: "mqtt://192.0.2.20", ca: ca.pem}`:           "mqtts://",
		`{broker: "mqtt://192.0.2.20", passwordFile: p}`:      "mqtt.username",
		`{broker: "mqtt://192.0.2.20", discoveryPrefix: "#"}`: "(e.g. homeassistant)",
	} {
		var c struct{ MQTT Config }
		f := config.Parse("controller.yaml", []byte("mqtt: "+text), &c)
		c.MQTT.Check(f)
		err := f.Err()
		if err == nil {
			t.Fatalf("%s: got no error, want one", text)
		}
		if got := err.Error(); !strings.Contains(got, want) {
			t.Errorf("%s: error = %q, want it to contain %q", text, got, want)
		}
		if got := err.Error(); strings.Contains(got, "PASSWORD") {
			t.Errorf("%s: error = %q, want it not to contain %q", text, got, "PASSWORD")
		}
	}
}
