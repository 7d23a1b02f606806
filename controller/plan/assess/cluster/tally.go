package cluster

import (
	"fmt"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
)

// Tally counts a cluster's voters, and those of them that are up. Every question about a quorum goes through it.
type Tally struct{ Voters, Up int }

// Tally returns etcd's own count of voters and healthy voters.
func (c *State) Tally() Tally { return Tally{Voters: c.Voters, Up: c.Healthy} }

// Needed returns the number of voters that make a quorum.
func (t Tally) Needed() int { return k3s.Quorum(t.Voters) }

// Spare returns how many more voters may fail. It is negative without a quorum.
func (t Tally) Spare() int { return t.Up - t.Needed() }

// HasQuorum reports whether enough voters are up.
func (t Tally) HasQuorum() bool { return t.Spare() >= 0 }

// WithStopped returns the tally while a voter is stopped. A stopped voter still counts in Voters.
func (t Tally) WithStopped(voter *homelabv1.EtcdMember) Tally {
	if fact.IsYes(voter.GetHealthy()) {
		t.Up--
	}
	return t
}

// Without returns the tally after a voter has left.
func (t Tally) Without(voter *homelabv1.EtcdMember) Tally {
	return Tally{Voters: t.Voters - 1, Up: t.WithStopped(voter).Up}
}

// ForecastText describes a future tally, such as "2 of 3 servers would be healthy, 2 needed".
func (t Tally) ForecastText() string {
	return fmt.Sprintf("%d of %d servers would be healthy, %d needed", t.Up, t.Voters, t.Needed())
}
