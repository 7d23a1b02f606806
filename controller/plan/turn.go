package plan

// Guests are interrupted in turns. Each recreation, restart, move and repair of a voter waits for the end of
// the one that was planned before it, so two servers are never away at once.

// turn is the last interruption in the plan.
type turn struct {
	guest *guestView // nil before the first
	soaks bool       // the guest must stay healthy for a while before the next turn
	voter bool       // this turn or an earlier one interrupts a server
}

// awaitTurn returns the steps that the next interruption waits for. next says what happens to the next guest.
func (m *model) awaitTurn(next string) []string {
	switch t := m.turn; {
	case t.guest == nil:
		return nil
	case t.soaks:
		m.turn.soaks = false
		return []string{m.soak(t.guest, next)}
	}
	return []string{m.turn.guest.last}
}

// endTurn makes the next interruption wait for all steps that the guest has so far.
func (m *model) endTurn(g *guestView, soaks bool) {
	m.turn = turn{guest: g, soaks: soaks && !g.want.Standby(), voter: m.turn.voter || g.want.IsServer()}
}

// serversBack is the step after which no server is away; empty when this plan interrupts none.
func (m *model) serversBack() string {
	if !m.turn.voter {
		return ""
	}
	return m.turn.guest.last
}
