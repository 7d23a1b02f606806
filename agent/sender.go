package agent

import (
	"io"
	"slices"
	"sync"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
)

// maxOutputChunk is the maximum size of one output message, in bytes.
const maxOutputChunk = 64 << 10

// outputSender streams a command's output to the caller.
type outputSender struct {
	mu     sync.Mutex
	stream agentv1.AgentService_ExecServer
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func (s *outputSender) stdout() io.Writer {
	return s.chunkWriter(func(p []byte) *agentv1.ExecResponse {
		return &agentv1.ExecResponse{Part: &agentv1.ExecResponse_Stdout{Stdout: p}}
	})
}

func (s *outputSender) stderr() io.Writer {
	return s.chunkWriter(func(p []byte) *agentv1.ExecResponse {
		return &agentv1.ExecResponse{Part: &agentv1.ExecResponse_Stderr{Stderr: p}}
	})
}

func (s *outputSender) chunkWriter(wrap func([]byte) *agentv1.ExecResponse) io.Writer {
	return writerFunc(func(p []byte) (int, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		sent := 0
		for piece := range slices.Chunk(p, maxOutputChunk) {
			if err := s.stream.Send(wrap(piece)); err != nil {
				return sent, err
			}
			sent += len(piece)
		}
		return sent, nil
	})
}
