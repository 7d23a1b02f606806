package notify

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// returnTimeout is how long after a boot its notification waits for the guests and for Kubernetes.
const returnTimeout = 10 * time.Minute

// Reboots is the table of the store that holds the last update or reboot of each machine.
type Reboots interface {
	All(ctx context.Context) (map[records.Machine]records.Maintenance, error)
}

// sighting is the last answer of a host.
type sighting struct {
	bootID  string
	at      time.Time
	drained bool
}

// sightings has the last answer of each host, by name.
type sightings struct {
	mu     sync.Mutex
	byHost map[string]sighting
}

// replace remembers a sighting, and returns the one before it.
func (s *sightings) replace(host string, next sighting) sighting {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byHost == nil {
		s.byHost = map[string]sighting{}
	}

	last := s.byHost[host]
	s.byHost[host] = next
	return last
}

// RestoreHosts tells the notifier when the hosts were last seen before the controller started.
func (n *Notifier) RestoreHosts(hosts map[string]store.Host) {
	for name, h := range hosts {
		n.sightings.replace(name, sighting{bootID: h.BootID, at: h.Seen})
	}
}

// findUnplannedBoots returns, by host, the boots since the last call that neither a run nor a drain explains.
func (n *Notifier) findUnplannedBoots(ctx context.Context, s *controllerv1.StatusResponse) map[string]store.Boot {
	now := n.Now()
	boots := map[string]store.Boot{}
	for _, h := range s.GetHosts() {
		seen := h.GetObservation()
		if !problem.IsReachable(h) || seen.GetBootId() == "" {
			continue
		}

		drained := h.GetDrained() != nil
		last := n.sightings.replace(h.GetName(), sighting{bootID: seen.GetBootId(), at: now, drained: drained})
		hasBooted := last.bootID != "" && last.bootID != seen.GetBootId()
		if !hasBooted || drained || last.drained || h.GetSpare() {
			continue
		}

		reboots, err := n.Reboots.All(ctx)
		if err != nil {
			n.sightings.replace(h.GetName(), last) // the next observation asks again
			continue
		}
		if reboots[records.HostMachine(h.GetName())].HostUpdateID != last.bootID {
			uptime := time.Duration(seen.GetUptimeSeconds()) * time.Second
			boots[h.GetName()] = store.Boot{ID: seen.GetBootId(), LastSeen: last.at, At: now.Add(-uptime)}
		}
	}
	return boots
}

// withBootChanges adds to changes the new boots, and the one notification of each boot. That notification waits until all is
// back, and replaces the one that ends the host's incident.
func withBootChanges(changes []change, stored *store.Notices, found map[string]store.Boot, s *controllerv1.StatusResponse, problems problem.List, at time.Time) []change {
	for _, host := range slices.Sorted(maps.Keys(found)) {
		if stored.Boots[host].ID != found[host].ID { // otherwise another controller was first
			changes = append(changes, change{key: host, boot: new(found[host])})
		}
	}

	for _, h := range s.GetHosts() {
		host := h.GetName()
		boot, exists := stored.Boots[host]
		if _, isNew := found[host]; !exists || boot.Notified || isNew || !problem.IsReachable(h) {
			continue
		}

		key := keyOf(problem.TopicHost, host)
		if incident, isOpen := stored.Open[key]; isOpen {
			end := slices.IndexFunc(changes, func(c change) bool { return c.key == key && c.ends })
			if end >= 0 && repairsText(key, incident, s) == "" {
				changes[end].text = ""
			}
			continue
		}

		missing := problems.Filter(func(p problem.Problem) bool { return showsMissingPart(p, host) })
		if len(missing) == 0 || at.Sub(boot.At) >= returnTimeout {
			boot.Notified = true
			changes = append(changes, change{key: host, boot: &boot, text: bootText(host, boot, missing)})
		}
	}
	return changes
}

// showsMissingPart reports whether a problem shows that a VM or container of a host, or Kubernetes, is not back.
func showsMissingPart(p problem.Problem, host string) bool {
	topic := p.Kind.Info().Topic
	isOffOnPurpose := p.Intended && p.Kind != problem.GuestStarting && p.Kind != problem.GuestBusy
	hidesGuests := p.Kind == problem.PVEClusterDown || p.Kind == problem.DriverBroken
	isAboutGuest := (topic == problem.TopicGuest || p.Kind == problem.OtherVMDown || hidesGuests) && p.Subject.Host == host
	isOutage := topic == problem.TopicQuorum && p.Severity != problem.Warning
	return (isAboutGuest || isOutage) && !isOffOnPurpose
}

// bootText says how long a host was off, and what is not back.
func bootText(host string, boot store.Boot, missing problem.List) string {
	duration := "an unknown time"
	if off := boot.At.Sub(boot.LastSeen); off > 0 {
		duration = "at most " + human.Span(roundUp(off))
	}
	text := fmt.Sprintf("Host %s is back, after a boot that homelab did not ask for. It was off for %s.", host, duration)
	if len(missing) == 0 {
		return text + " All its guests that should run are healthy."
	}

	lines := []string{text + " Not everything is back:"}
	for _, p := range missing {
		lines = append(lines, "- "+p.Text())
	}
	return strings.Join(append(lines, remediation.Status.To("To see what to do").String()), "\n")
}

// roundUp rounds a duration up to the unit in which human.Span, which rounds down, shows it.
func roundUp(d time.Duration) time.Duration {
	unit := time.Minute
	switch {
	case d >= 48*time.Hour:
		unit = 24 * time.Hour
	case d >= time.Hour:
		unit = time.Hour
	}
	return d.Truncate(unit) + unit
}
