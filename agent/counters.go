package agent

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/config"
)

// counters are the agent's Prometheus counters.
type counters struct {
	calls  *prometheus.CounterVec
	images *prometheus.CounterVec
}

// attachCounters attaches counters to s and returns them. If no metrics listener is configured, it counts
// nothing and returns nil.
func attachCounters(cfg config.Metrics, s *Service) []prometheus.Collector {
	if cfg.Listen == "" {
		return nil
	}

	c := &counters{
		calls: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "homelab_program_calls_total", Help: "Calls of qm and other programs in steps, by result.",
		}, []string{"program", "result"}),
		images: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "homelab_image_received_bytes_total", Help: "Bytes of images that came from the image's own source, or from another host.",
		}, []string{"source"}),
	}
	for _, source := range []string{fromOrigin, fromHost} {
		c.images.WithLabelValues(source)
	}

	s.running.onCall = c.countCall
	s.images.Store.Received = c.countReceivedBytes
	return []prometheus.Collector{c.calls, c.images}
}

// programs are the values of the "program" label: the Proxmox driver's programs and the agent's own
// calls. A third-party driver may report any name, which is counted as "other".
var programs = []string{"qm", "pvesm", "pvesh", "image", "snippet", "guest", "host", "etcd", "node"}

func (c *counters) countCall(call *homelabv1.Call) {
	program := call.GetProgram()
	result := "ok"
	if !slices.Contains(programs, program) {
		program = "other"
	}
	if call.GetExit() != 0 || call.GetError() != "" {
		result = "failed"
	}
	c.calls.WithLabelValues(program, result).Inc()
}

// Values of the "source" label of the image counter.
const (
	fromOrigin = "origin"
	fromHost   = "host"
)

func (c *counters) countReceivedBytes(bytes int, origin bool) {
	source := fromHost
	if origin {
		source = fromOrigin
	}
	c.images.WithLabelValues(source).Add(float64(bytes))
}
