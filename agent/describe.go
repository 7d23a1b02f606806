package agent

import (
	"context"
	"fmt"
	"time"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/redact"
)

// hostDescriptions has the script for each part of DescribeHost.
var hostDescriptions = map[string]string{
	"versions":      "uname -r; pveversion -v",
	"hardware":      "uptime; free -m; lscpu; journalctl -q --no-pager -k -p warning -n 100",
	"network":       "ip address; ip route; cat /etc/resolv.conf",
	"storage":       "timeout 3 lvs -o +vg_free; timeout 3 zpool list",
	"hl-agent":      "journalctl -q --no-pager -o cat -n 1500 -u hl-agent",
	"hl-controller": "journalctl -q --no-pager -o cat -n 1500 -u hl-controller",
}

// DescribeHost returns the host's versions and state, and the recent logs of homelab's daemons.
func (s *Service) DescribeHost(ctx context.Context, _ *agentv1.DescribeHostRequest) (*agentv1.DescribeHostResponse, error) {
	const timeout = 15 * time.Second

	resp := &agentv1.DescribeHostResponse{}
	for title, script := range hostDescriptions {
		text, err := s.updater.RunOnHost(ctx, timeout, "{ "+script+"; } 2>&1 | tail -c 500000")
		if err != nil {
			text = fmt.Appendln(text, err)
		}
		resp.Parts = append(resp.Parts, &homelabv1.Evidence{Title: title, Text: redact.Log(string(text))})
	}
	return resp, nil
}
