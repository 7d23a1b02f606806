// Package web is the dashboard. It shows the fleet and offers actions to admins, through the same calls as hlctl.
// It judges nothing: what is wrong, and how badly, comes from package problem.
// Pure functions turn the controller's responses into views; handlers only call and render. The server of the
// handler authenticates users: hlctl dashboard, or the controller's portal.
package web

import (
	"context"
	"embed"
	"log/slog"
	"net/http"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// Options configure the pages.
type Options struct {
	// Client calls the controller.
	Client controllerv1.ControllerServiceClient
	// Who is the signed-in user: admin@laptop. The pages offer actions only if Admin is set.
	Who   string
	Admin bool
	// Invited is set if the user has access through a link, and not through a certificate.
	Invited bool
	// Spec reads the Spec for plan and apply. If it is nil, they use the Spec that was applied last.
	Spec func() (name string, text []byte, err error)
	// SSHKeys are the user's public keys, for the guests of a short Spec that names none.
	SSHKeys []string
	Log     *slog.Logger
	// Now returns the time from which ages are computed.
	Now func() time.Time
}

// site serves the pages.
type site struct {
	Options
	life    context.Context // of the runs that pages started, which outlive their HTTP requests
	pages   *renderer
	watch   *watcher
	started startedRuns
}

//go:embed static
var static embed.FS

// New returns the handler of all pages. When ctx ends, open pages get no more updates. The runs that they started continue.
func New(ctx context.Context, o Options) http.Handler {
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	s := &site{Options: o, life: ctx, pages: newRenderer()}
	s.watch = newWatcher(ctx, o)

	mux := http.NewServeMux()
	for _, p := range s.allPages() {
		mux.HandleFunc("GET "+p.path, func(w http.ResponseWriter, r *http.Request) { s.showPage(w, r, p) })
		if p.depends != nil {
			mux.HandleFunc("GET /live"+p.path, func(w http.ResponseWriter, r *http.Request) { s.streamUpdates(w, r, p) })
		}
	}
	mux.HandleFunc("GET /live/summary", func(w http.ResponseWriter, r *http.Request) { s.streamUpdates(w, r, page{}) })

	mux.HandleFunc("POST /apply", s.handleApply)
	mux.HandleFunc("POST /runs/{run}/stop", s.stopRun)
	mux.HandleFunc("POST /pause", s.handlePause)
	mux.HandleFunc("POST /resume", s.handleResume)
	mux.Handle("GET /static/", Static())
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { s.showNotFound(w, r) })
	return Secure(mux)
}

// page describes one page: how its content is built, and when an open page is updated.
type page struct {
	path, name, title string
	view              func(r *http.Request, fleet *report) (any, error)
	// depends returns a value that changes whenever the content may have changed; nil for static content. A page
	// that shows ages includes the time at.
	depends func(r *http.Request, now snapshot, at time.Time) string
	// isConfirmable is set if the content has the form that confirms a plan.
	isConfirmable bool
}

func (s *site) allPages() []page {
	fleet := func(_ *http.Request, now snapshot, at time.Time) string { return now.version() + at.String() }
	return []page{
		{path: "/{$}", name: "home", title: "Overview", view: s.buildHomeView, depends: fleet},
		{path: "/hosts/{host}", name: "host", title: "Host", view: s.buildHostView, depends: fleet},
		{
			path: "/guests/{guest}", name: "guest", title: "Guest", view: s.buildGuestView,
			depends: func(r *http.Request, now snapshot, at time.Time) string {
				return now.guestVersion(r.PathValue("guest"), at)
			},
		},
		{path: "/guests/{guest}/logs", name: "logs", title: "Logs", view: s.buildLogsView},
		{
			path: "/runs", name: "runs", title: "Runs", view: s.buildRunsView,
			depends: func(_ *http.Request, now snapshot, _ time.Time) string { return now.runsVersion() },
		},
		{
			path: "/runs/{run}", name: "run", title: "Run", view: s.buildRunView,
			depends: func(r *http.Request, now snapshot, at time.Time) string {
				return now.runVersion(r.PathValue("run"), at)
			},
		},
		{path: "/cluster", name: "cluster", title: "Cluster", view: s.buildClusterView, depends: fleet},
		{path: "/snapshots", name: "snapshots", title: "Snapshots", view: s.buildSnapshotsView},
		{path: "/images", name: "images", title: "Images", view: s.buildImagesView, depends: fleet},
		{path: "/certificates", name: "certificates", title: "Certificates", view: s.buildCertificatesView},
		{path: "/audit", name: "audit", title: "Audit", view: s.buildAuditView},
		{path: "/plan", name: "plan", title: "Plan", view: s.buildPlanView, isConfirmable: true},
	}
}
