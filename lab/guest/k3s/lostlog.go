package k3s

import (
	"errors"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/logutil"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// etcd panics when its leader names a commit that its log lacks, as after the restore of its VM. That ends k3s, and
// systemd starts it again. Here etcd runs in the process of the whole guest, so the panic only parks its goroutine.

// lostLogFile holds the text of that panic. The parked etcd keeps its files locked, so later starts only repeat the
// text. A real etcd would recover when the cluster elects another leader.
const lostLogFile = etcdDir + "/hl-lab-panic"

// lostLog receives the text of the panic.
type lostLog chan string

func (l lostLog) OnWrite(entry *zapcore.CheckedEntry, _ []zapcore.Field) {
	if !strings.Contains(entry.Message, "Was the raft log corrupted") {
		panic(entry.Message)
	}
	l <- entry.Message
	select {}
}

// watchLog makes etcd log its errors to a file, and report the panic.
func watchLog(cfg *embed.Config, file string) (lostLog, error) {
	lost := make(lostLog, 1)
	c := logutil.DefaultZapLoggerConfig
	c.Level = zap.NewAtomicLevelAt(zap.ErrorLevel)
	c.OutputPaths = []string{file}
	c.ErrorOutputPaths = []string{file}
	log, err := c.Build(zap.WithPanicHook(lost))
	cfg.ZapLoggerBuilder = embed.NewZapLoggerBuilder(log)
	return lost, err
}

// abandonEtcd frees the ports of a parked etcd, which cannot be closed, and returns the error with which k3s ends.
func (p *process) abandonEtcd(m *etcdMember, text string) error {
	m.stop()
	for _, l := range m.Peers {
		l.Close()
	}
	for _, l := range m.Clients {
		l.Close()
	}
	return errors.Join(errors.New("panic: "+text), p.v.Put(lostLogFile, []byte(text), 0o600))
}
