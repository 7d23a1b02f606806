package k3s

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// SlowDiskFile holds the duration that etcd's metrics report for each write, in place of quickWrite.
const SlowDiskFile = "/etc/hl-lab-slow-disk"

const (
	portEtcdMetrics = 2381
	quickWrite      = 3 * time.Millisecond
	writesPerScrape = 100
)

// serveMetrics serves etcd's histogram of fsync durations until stop is called. The lab's etcd never waits for its
// disk, so each scrape makes up some writes. The counts begin at 0 with each start, as on a real system.
func (p *process) serveMetrics(ctx context.Context) (stop func(), err error) {
	if p.sqlite {
		return func() {}, nil
	}

	l, err := p.o.Listen(ctx, portEtcdMetrics)
	if err != nil {
		return nil, err
	}

	fsyncs := prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "etcd_disk_wal_fsync_duration_seconds", Help: "The latency distributions of fsync called by WAL.", Buckets: prometheus.ExponentialBuckets(0.001, 2, 14),
	})
	registry := prometheus.NewRegistry()
	registry.MustRegister(fsyncs)

	mux := http.NewServeMux()
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, r *http.Request) {
		took := p.writeTime()
		for range writesPerScrape {
			fsyncs.Observe(took.Seconds())
		}
		promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(w, r)
	})

	server := &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(l) }() // it returns when the server is closed
	return func() {
		_ = server.Close()
		_ = l.Close() // Serve may not have begun
	}, nil
}

func (p *process) writeTime() time.Duration {
	text, _ := p.v.ReadFile(SlowDiskFile)
	if took, err := time.ParseDuration(strings.TrimSpace(string(text))); err == nil {
		return took
	}
	return quickWrite
}
