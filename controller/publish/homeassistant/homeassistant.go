// Package homeassistant shows hosts, guests and the cluster in Home Assistant, through MQTT discovery.
//
// All messages are retained. The publisher subscribes to its own topics to learn what the broker has. It sends the
// differences to the present state, and removes the messages of hosts and guests that are gone. So it stores
// nothing, and the broker, the controller and Home Assistant may each restart at any time. Nothing that arrives
// over MQTT changes the fleet.
package homeassistant

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

const (
	online, offline = "online", "offline"
	atLeastOnce     = 1
	// brokerTimeout is how long the broker may take to answer. disconnectTimeout is the shorter wait when the
	// controller stops.
	brokerTimeout     = 10 * time.Second
	disconnectTimeout = time.Second
)

// Publisher keeps a broker up to date. A nil Publisher does nothing.
type Publisher struct {
	options *mqtt.ClientOptions
	topics  topics
	status  func() *controllerv1.StatusResponse
	log     *slog.Logger
	wake    chan struct{}
	client  mqtt.Client // nil before the first connection

	mu       sync.Mutex
	retained map[string]string // what the broker has, by topic
}

// New returns a publisher, or nil if no broker is configured. status returns the latest observed status, or nil
// before the first. The topics are derived from the fleet's key, so that two fleets with the same name do not
// remove each other's messages.
func New(cfg Config, fleet string, key mark.Key, status func() *controllerv1.StatusResponse, log *slog.Logger) (*Publisher, error) {
	if cfg.Broker == "" {
		return nil, nil
	}
	options, err := cfg.clientOptions()
	if err != nil {
		return nil, err
	}
	t := topics{discovery: cmp.Or(cfg.DiscoveryPrefix, "homeassistant"), fleet: fleet, id: fmt.Sprintf("hl%x", key.Derive("mqtt topics")[:6])}
	return &Publisher{options: options, topics: t, status: status, log: log, wake: make(chan struct{}, 1)}, nil
}

// Refresh asks Run to publish the present status. It does not wait for the broker.
func (p *Publisher) Refresh() {
	if p == nil {
		return
	}
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// Run publishes after each Refresh, until ctx ends. After a failure, it connects again at the next Refresh.
func (p *Publisher) Run(ctx context.Context) error {
	if p == nil {
		return nil
	}
	defer p.disconnect()

	for failing := false; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-p.wake:
		}

		err := p.publish(ctx)
		switch {
		case err != nil && !failing && ctx.Err() == nil:
			p.log.Warn("MQTT broker not updated, trying again", "error", err)
		case err == nil && failing:
			p.log.Info("MQTT broker updated again")
		}

		failing = err != nil
		if failing {
			p.disconnect()
			sleep.For(ctx, brokerTimeout)
		}
	}
}

// Test logs in at the broker.
func (p *Publisher) Test(ctx context.Context) *controllerv1.NotificationResult {
	result := &controllerv1.NotificationResult{Service: "mqtt"}
	client := mqtt.NewClient(p.newOptions())
	defer client.Disconnect(uint(disconnectTimeout.Milliseconds()))
	if err := waitForToken(ctx, client.Connect()); err != nil {
		result.Error = "mqtt: " + err.Error()
	}
	return result
}

// newOptions returns the options with a new client id. A broker closes the older of two connections with the same
// id.
func (p *Publisher) newOptions() *mqtt.ClientOptions {
	o := *p.options
	return o.SetClientID("homelab" + rand.Text()[:12])
}

func (p *Publisher) publish(ctx context.Context) error {
	status := p.status()
	if status == nil {
		return nil // an unknown status must not remove the retained messages
	}

	if p.client == nil || !p.client.IsConnectionOpen() {
		if err := p.connect(ctx); err != nil {
			return fmt.Errorf("connect: %w", err)
		}
	}

	for _, m := range p.messagesToPublish(p.topics.statusMessages(status, time.Now())) {
		if err := waitForToken(ctx, p.client.Publish(m.topic, atLeastOnce, true, m.payload)); err != nil {
			return fmt.Errorf("publish %s: %w", m.topic, err)
		}
		p.recordRetained(m)
	}
	return nil
}

// messagesToPublish returns the messages after which the broker retains exactly want.
func (p *Publisher) messagesToPublish(want []message) []message {
	p.mu.Lock()
	left := maps.Clone(p.retained)
	p.mu.Unlock()
	var send []message
	for _, m := range want {
		if left[m.topic] != m.payload {
			send = append(send, m)
		}
		delete(left, m.topic)
	}
	for _, topic := range slices.Sorted(maps.Keys(left)) {
		send = append(send, message{topic: topic})
	}
	return send
}

// recordRetained records that the broker has a message.
func (p *Publisher) recordRetained(m message) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.retained[m.topic] = m.payload
	if m.payload == "" {
		delete(p.retained, m.topic)
	}
}

func (p *Publisher) connect(ctx context.Context) error {
	p.mu.Lock()
	p.retained = make(map[string]string)
	p.mu.Unlock()

	p.client = mqtt.NewClient(p.newOptions().SetWill(p.topics.availabilityTopic(), offline, atLeastOnce, true))
	if err := waitForToken(ctx, p.client.Connect()); err != nil {
		return err
	}

	ours := map[string]byte{p.topics.stateTopic("+"): 0, p.topics.configTopic("+", "+"): 0}
	return waitForToken(ctx, p.client.SubscribeMultiple(ours, func(_ mqtt.Client, got mqtt.Message) {
		m := message{got.Topic(), string(got.Payload())}
		p.recordRetained(m)
		// The message may belong to a guest that is gone, or be the last will of another controller.
		if got.Retained() || m.payload == offline {
			p.Refresh()
		}
	}))
}

// disconnect publishes offline first, because a broker drops the last will of a client that disconnects cleanly.
func (p *Publisher) disconnect() {
	if p.client == nil {
		return
	}
	p.client.Publish(p.topics.availabilityTopic(), atLeastOnce, true, offline).WaitTimeout(disconnectTimeout)
	p.client.Disconnect(uint(disconnectTimeout.Milliseconds()))
	p.client = nil
}

func waitForToken(ctx context.Context, t mqtt.Token) error {
	ctx, cancel := context.WithTimeoutCause(ctx, brokerTimeout, errors.New("the broker does not respond"))
	defer cancel()
	select {
	case <-t.Done():
		return t.Error()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
