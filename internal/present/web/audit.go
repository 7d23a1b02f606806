package web

import (
	"net/http"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/text/human"
)

// auditRow is one call that changed something or revealed a secret.
type auditRow struct {
	At, Who, Method, What, Text string
	State                       state
	Count                       int32
}

func (s *site) buildAuditView(r *http.Request, _ *report) (any, error) {
	resp, err := s.Client.ListAudit(r.Context(), &controllerv1.ListAuditRequest{Limit: 200})
	if err != nil {
		return nil, err
	}

	rows := make([]auditRow, 0, len(resp.GetEntries()))
	for _, e := range resp.GetEntries() {
		row := auditRow{
			At: formatTime(timeOf(e.GetTime()), s.Now()), Who: e.GetWho(), Method: e.GetMethod(), What: strings.TrimSpace(e.GetWhat()),
			Text: human.FirstLine(e.GetText()), Count: e.GetCount(), State: state{e.GetResult(), bad},
		}
		switch e.GetResult() {
		case "ok":
			row.State.Class = good
		case "running":
			row.State.Class = busy
		case "busy", "interrupted", "refused":
			row.State.Class = warn
		}
		rows = append(rows, row)
	}
	return rows, nil
}
