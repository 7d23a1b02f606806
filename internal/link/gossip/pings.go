package gossip

import (
	"encoding/binary"
	"time"

	"github.com/hashicorp/memberlist"
)

// pings adds our process's start time to each probe ack, so that a peer that sees a new start time
// can rejoin us. A process that restarts before it is detected as dead answers probes from peers
// that it does not know. memberlist repairs that only at its next random state exchange, so a
// killed controller could miss a host for up to 20 s.
type pings struct {
	self  *self
	peers *peers
}

// AckPayload implements memberlist.PingDelegate.
func (p pings) AckPayload() []byte {
	p.self.mu.Lock()
	defer p.self.mu.Unlock()
	return binary.BigEndian.AppendUint64(nil, uint64(p.self.meta.Started))
}

// NotifyPingComplete implements memberlist.PingDelegate. The gossip works between all versions, and not all of them
// send their start time.
func (p pings) NotifyPingComplete(n *memberlist.Node, _ time.Duration, payload []byte) {
	if len(payload) != 8 {
		return
	}
	p.peers.noteStart(n.Name, time.UnixMilli(int64(binary.BigEndian.Uint64(payload))))
}
