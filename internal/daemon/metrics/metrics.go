// Package metrics serves a daemon's metrics to Prometheus, over HTTPS with the daemon's own
// certificate. A scrape needs the token or a certificate of the fleet. Each daemon defines its own
// metrics. This package adds only the shared ones: Go runtime, process, build and certificate
// expiry.
//
// Nothing runs between scrapes. Gauges are computed during a scrape.
package metrics

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/homeiac/homelab/internal/config"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/ratelog"
	"github.com/homeiac/homelab/internal/sys/version"
	"github.com/homeiac/homelab/internal/text/textfile"
)

const (
	// minTokenLength is the minimum token length. Shorter tokens could be guessed.
	minTokenLength = 16
	// maxTokenLength is the maximum token length.
	maxTokenLength = 4 << 10
	// scrapeTimeout bounds a request and its answer. Prometheus gives up after 10 s.
	scrapeTimeout = 15 * time.Second
	// idleTimeout exceeds the usual scrape interval, so that the connection stays open.
	idleTimeout = 2 * time.Minute
	// maxConcurrentScrapes limits concurrent scrapes. Further scrapes get 503.
	maxConcurrentScrapes = 4
)

// Server serves metrics to Prometheus. The methods of a nil Server do nothing.
type Server struct {
	listener net.Listener
	http     *http.Server
}

// Listen opens the address in cfg, to serve the shared metrics and the collectors in more. It
// returns nil if no address is configured, and ErrInvalid if the token is unusable.
func Listen(ctx context.Context, cfg config.Metrics, creds *rpc.Credentials, log *slog.Logger, more ...prometheus.Collector) (*Server, error) {
	if cfg.Listen == "" {
		return nil, nil
	}
	door := &authenticator{cfg: cfg, creds: creds, log: log}
	if cfg.TokenFile != "" {
		if _, err := ReadToken(cfg.TokenFile); err != nil {
			return nil, err
		}
	}

	registry := prometheus.NewRegistry()
	shared := []prometheus.Collector{
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), buildInfo(), certificateExpiryGauge(creds),
	}
	for _, c := range append(shared, more...) {
		if err := registry.Register(c); err != nil {
			return nil, fmt.Errorf("metrics: %w", err)
		}
	}

	mux := http.NewServeMux()
	scrape := promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		MaxRequestsInFlight: maxConcurrentScrapes, Timeout: scrapeTimeout, ErrorHandling: promhttp.ContinueOnError, ErrorLog: errorLog{log},
	})
	mux.Handle("GET /metrics", door.guard(scrape))

	l, err := new(net.ListenConfig).Listen(ctx, "tcp", cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("metrics: %w", err)
	}
	log.Info("metrics", "address", l.Addr().String())
	return &Server{listener: l, http: &http.Server{
		Handler: mux, TLSConfig: creds.HTTPSConfig(), ReadTimeout: scrapeTimeout, WriteTimeout: 2 * scrapeTimeout, IdleTimeout: idleTimeout,
		MaxHeaderBytes: 16 << 10, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}}, nil
}

// Close closes the listener. Call it only if Run was never called.
func (s *Server) Close() error {
	if s == nil {
		return nil
	}
	return s.listener.Close()
}

// Run serves until ctx ends, and then returns nil.
func (s *Server) Run(ctx context.Context) error {
	if s == nil {
		return nil
	}
	defer context.AfterFunc(ctx, func() { _ = s.http.Close() })()
	if err := s.http.ServeTLS(s.listener, "", ""); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("metrics: %w", err)
	}
	return nil
}

// authenticator authenticates scrapes.
type authenticator struct {
	cfg     config.Metrics
	creds   *rpc.Credentials
	log     *slog.Logger
	refused ratelog.Limiter
}

func (d *authenticator) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := d.check(r); err != nil {
			from, _, _ := net.SplitHostPort(r.RemoteAddr)
			d.refused.Report(from, func(n int) { d.log.Warn("scrape refused", "address", from, "reason", err, "count", n) },
				func(n int) { d.log.Warn("scrapes refused", "count", n) })
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, "a token or a client certificate of the fleet is required", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (d *authenticator) check(r *http.Request) error {
	reason := errors.New("no token was given")
	if d.cfg.ClientCertificates {
		id, err := d.creds.CallerOf(r.TLS)
		if err == nil && (id.Role == pki.RoleAdmin || id.Role == pki.RoleViewer) {
			return nil
		}
		reason = err
		if err == nil {
			reason = fmt.Errorf("%s may not read the metrics: only viewers and admins may", id)
		}
	}

	given, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !ok || d.cfg.TokenFile == "" {
		return reason
	}
	want, err := ReadToken(d.cfg.TokenFile)
	if err != nil {
		return err
	}

	// Compare hashes, which have equal length, so that timing does not reveal the token's length.
	a, b := sha256.Sum256([]byte(given)), sha256.Sum256([]byte(want))
	if subtle.ConstantTimeCompare(a[:], b[:]) != 1 {
		return errors.New("the token is wrong")
	}
	return nil
}

// ReadToken reads the token from a file, and trims white space.
func ReadToken(file string) (string, error) {
	data, err := textfile.ReadRaw(file)
	if err != nil {
		return "", errdefs.Errorf(errdefs.ErrInvalid, "metrics.tokenFile: %w", err)
	}
	token := strings.TrimSpace(string(data))
	if len(token) < minTokenLength || len(token) > maxTokenLength || strings.ContainsAny(token, " \t\r\n") {
		return "", errdefs.Errorf(errdefs.ErrInvalid, "metrics.tokenFile: %s must contain one word of at least %d characters; make one with: openssl rand -hex 32", file, minTokenLength)
	}
	return token, nil
}

// errorLog passes promhttp's errors to slog.
type errorLog struct{ log *slog.Logger }

func (l errorLog) Println(v ...any) { l.log.Warn("metrics", "error", fmt.Sprint(v...)) }

func buildInfo() prometheus.Collector {
	info := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "homelab_build_info", Help: "Always 1. The labels say which version runs.",
		ConstLabels: prometheus.Labels{"version": version.String(), "goversion": runtime.Version()},
	})
	info.Set(1)
	return info
}

func certificateExpiryGauge(creds *rpc.Credentials) prometheus.Collector {
	id := creds.Identity()
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "homelab_certificate_expiry_timestamp_seconds", Help: "When the certificate of this agent or controller expires. It is renewed long before.",
		ConstLabels: prometheus.Labels{"role": id.Role, "name": id.Name},
	}, func() float64 { return float64(creds.NotAfter().Unix()) })
}
