package driver

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// discardLogger returns a go-plugin logger that discards everything. In a plugin, it would only log go-plugin's internals.
func discardLogger() hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Off})
}

// slogBridge returns a go-plugin logger that forwards to log. Its own output is discarded, but its level must not be Off,
// because go-plugin then drops the plugin's lines unread.
func slogBridge(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Debug})
	l.RegisterSink(sink{log})
	return l
}

// sink receives hclog's lines.
type sink struct{ log *slog.Logger }

var levels = map[hclog.Level]slog.Level{
	hclog.Trace: slog.LevelDebug - 4,
	hclog.Debug: slog.LevelDebug,
	hclog.Info:  slog.LevelInfo,
	hclog.Warn:  slog.LevelWarn,
	hclog.Error: slog.LevelError,
}

// harmlessMessages are go-plugin's messages that only look like errors: an orderly exit, and events that Process logs itself.
var harmlessMessages = map[string]bool{
	"plugin failed to exit gracefully": true,
	"plugin process exited":            true,
	"stdio EOF, exiting copy loop":     true,
}

func (s sink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	l, known := levels[level]
	if !known {
		return
	}
	if harmlessMessages[msg] {
		l = slog.LevelDebug
	}
	s.log.Log(context.Background(), l, msg, sortLogPairs(args)...)
}

// sortLogPairs sorts the pairs that were decoded from a JSON object. It drops the plugin's timestamp, which is within a
// millisecond of the line's own.
func sortLogPairs(args []any) []any {
	type pair struct {
		key   string
		value any
	}
	var all []pair
	for i := 0; i+1 < len(args); i += 2 {
		if key := fmt.Sprint(args[i]); key != "timestamp" {
			all = append(all, pair{key, args[i+1]})
		}
	}
	slices.SortStableFunc(all, func(a, b pair) int { return strings.Compare(a.key, b.key) })

	var out []any
	for _, p := range all {
		out = append(out, p.key, p.value)
	}
	return out
}
