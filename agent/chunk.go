package agent

import (
	"encoding/binary"
	"sync"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
)

// dataField is the protobuf field number of PullResponse.data.
const dataField = 2

// pullChunk is a PullResponse with data that is encoded and decoded without copying the data.
type pullChunk struct {
	data mem.Buffer  // data to send
	in   *mem.Reader // data received
}

// Encode returns the same bytes as the generated code would.
func (p *pullChunk) Encode() mem.BufferSlice {
	head := protowire.AppendTag(nil, dataField, protowire.BytesType)
	head = protowire.AppendVarint(head, uint64(p.data.Len()))
	return mem.BufferSlice{mem.SliceBuffer(head), p.data}
}

// Decode accepts any PullResponse. It avoids the copy if the message holds only data.
func (p *pullChunk) Decode(message mem.BufferSlice) error {
	in := message.Reader()
	tag, err := binary.ReadUvarint(in)
	n, err2 := binary.ReadUvarint(in)
	if err == nil && err2 == nil && tag == protowire.EncodeTag(dataField, protowire.BytesType) && n == uint64(in.Remaining()) {
		p.in = in
		return nil
	}
	_ = in.Close()
	m := new(agentv1.PullResponse)
	if err := proto.Unmarshal(message.Materialize(), m); err != nil {
		return err
	}
	p.in = mem.BufferSlice{mem.SliceBuffer(m.GetData())}.Reader()
	return nil
}

// chunkBuffers is a pool of buffers of pullBytes. gRPC's default pool lacks this size, and zeroes each
// buffer before reuse.
var chunkBuffers mem.BufferPool = &chunkPool{sync.Pool{New: func() any {
	b := make([]byte, pullBytes)
	return &b
}}}

type chunkPool struct{ free sync.Pool }

func (p *chunkPool) Get(n int) *[]byte {
	b, _ := p.free.Get().(*[]byte)
	*b = (*b)[:n]
	return b
}

func (p *chunkPool) Put(b *[]byte) { p.free.Put(b) }
