package gossip

import (
	"bytes"
	"log"
	"log/slog"
	"net/netip"
	"strings"

	"github.com/homeiac/homelab/internal/sys/ratelog"
)

// newLogBridge returns a logger for memberlist that writes to slog at debug level, because
// memberlist logs an ordinary dead host as ERR. Decryption failures are logged as warnings, once a
// minute per source. Otherwise a wrong key would look like an unreachable host.
func newLogBridge(to *slog.Logger) *log.Logger {
	return log.New(&logBridge{to: to}, "", 0)
}

type logBridge struct {
	to       *slog.Logger
	failures ratelog.Limiter
}

func (b *logBridge) Write(line []byte) (int, error) {
	text := string(bytes.TrimSpace(line))
	if _, after, ok := strings.Cut(text, "memberlist: "); ok {
		text = after
	}
	if !strings.Contains(text, "ecrypt") {
		b.to.Debug("gossip", "memberlist", text)
		return len(line), nil
	}
	from := senderAddress(text)
	b.failures.Report(from, func(n int) {
		b.to.Warn("gossip that cannot be decrypted: from a foreign machine, or a host with another gossip key", "address", from, "memberlist", text, "count", n)
	}, func(n int) { b.to.Warn("gossip that cannot be decrypted, from many addresses", "count", n) })
	return len(line), nil
}

// senderAddress returns the sender's IP address in a memberlist log line, or "" if the line has none.
func senderAddress(text string) string {
	_, sender, ok := strings.CutLast(text, "from")
	if !ok {
		return ""
	}
	at, err := netip.ParseAddrPort(strings.TrimLeft(sender, "= "))
	if err != nil {
		return ""
	}
	return at.Addr().String()
}
