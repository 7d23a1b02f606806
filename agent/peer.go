package agent

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"

	"github.com/homeiac/homelab/agent/image"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// pullBytes is the maximum amount of file data in one message.
const pullBytes = 256 << 10

// peerService serves image files and etcd snapshots to other agents.
type peerService struct {
	agentv1.UnimplementedPeerServiceServer
	service *Service
}

// Pull streams the file with the given digest, even while this host is still downloading it.
func (p *peerService) Pull(req *agentv1.PullRequest, stream agentv1.PeerService_PullServer) error {
	s := p.service
	if err := checkFields(req); err != nil {
		return err
	}
	if snapshot, tokens, err := s.cluster.Snapshots.Open(req.GetSha256()); err != nil || snapshot != nil {
		return errors.Join(err, sendSnapshot(snapshot, tokens, stream))
	}

	ctx, leave := s.running.withShutdownCancel(stream.Context())
	defer leave()
	want := image.Digests{SHA256: req.GetSha256(), SHA512: req.GetSha512()}
	folders := append(s.images.Folders(s.host.Observe(s.now())), s.images.Releases.Folders()...)
	file, err := s.images.Store.OpenUpload(want, req.GetOffset(), folders)
	if err != nil {
		return err
	}
	defer file.Close()

	if err := file.WaitForSize(ctx); err != nil {
		if s.running.isShuttingDown() {
			return errdefs.Errorf(errdefs.ErrUnavailable, "%w", errShuttingDown) // the caller continues with another host
		}
		return err
	}
	head := &agentv1.PullHead{Bytes: file.Bytes, Whole: file.Complete}
	if err := stream.Send(&agentv1.PullResponse{Part: &agentv1.PullResponse_Head{Head: head}}); err != nil {
		return err
	}

	for {
		buf := chunkBuffers.Get(pullBytes)
		n, err := file.ReadNext(ctx, *buf)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if s.running.isShuttingDown() {
			return errdefs.Errorf(errdefs.ErrUnavailable, "%w", errShuttingDown) // the caller continues with another host
		}
		if err != nil {
			return err
		}

		*buf = (*buf)[:n]
		if err := stream.SendMsg(&pullChunk{data: mem.NewBuffer(buf, chunkBuffers)}); err != nil {
			return err
		}
	}
}

// sendSnapshot sends an etcd snapshot with the tokens that a restore needs.
func sendSnapshot(file *os.File, tokens k3s.Tokens, stream agentv1.PeerService_PullServer) error {
	if file == nil {
		return nil
	}
	defer file.Close()

	head := &agentv1.PullHead{Whole: true, Token: tokens.Server.Bytes(), AgentToken: tokens.Agent.Bytes()}
	if err := stream.Send(&agentv1.PullResponse{Part: &agentv1.PullResponse_Head{Head: head}}); err != nil {
		return err
	}

	for {
		buf := make([]byte, pullBytes)
		n, err := io.ReadFull(file, buf)
		if n == 0 && errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
			return err
		}
		if err := stream.Send(&agentv1.PullResponse{Part: &agentv1.PullResponse_Data{Data: buf[:n]}}); err != nil {
			return err
		}
	}
}

// peerClient is the client for the other agents of the fleet. It uses mutual TLS.
type peerClient struct {
	credentials *rpc.Credentials
	log         *slog.Logger
}

// Pull requests an image from another agent, on a new connection.
func (a *peerClient) Pull(ctx context.Context, peer *agentv1.ImagePeer, req *agentv1.PullRequest) (image.PeerDownload, error) {
	p, head, err := a.pull(ctx, peer, req)
	if err != nil {
		return image.PeerDownload{}, err
	}
	return image.PeerDownload{ReadCloser: p, Bytes: head.GetBytes(), Complete: head.GetWhole()}, nil
}

// PullSnapshot asks another agent for an etcd snapshot and its tokens.
func (a *peerClient) PullSnapshot(ctx context.Context, peer *agentv1.ImagePeer, req *agentv1.PullRequest) (io.ReadCloser, k3s.Tokens, error) {
	p, head, err := a.pull(ctx, peer, req)
	if err != nil {
		return nil, k3s.Tokens{}, err
	}
	return p, k3s.TokensIn(head), nil
}

func (a *peerClient) pull(ctx context.Context, peer *agentv1.ImagePeer, req *agentv1.PullRequest) (*pullReader, *agentv1.PullHead, error) {
	conn, err := rpc.Dial(rpc.Target{
		Address: peer.GetAddress(), Role: pki.RoleAgent, Name: peer.GetHost(), Credentials: a.credentials, Log: a.log,
	})
	if err != nil {
		return nil, nil, err
	}

	ctx, cancel := context.WithCancel(ctx)
	p := &pullReader{close: func() error { cancel(); return conn.Close() }}
	p.stream, err = agentv1.NewPeerServiceClient(conn).Pull(ctx, req)
	if err != nil {
		_ = p.Close()
		return nil, nil, err
	}

	first, err := p.stream.Recv()
	if err == nil && first.GetHead() == nil {
		err = errdefs.Errorf(errdefs.ErrUnavailable, "the response has no header")
	}
	if err != nil {
		_ = p.Close()
		return nil, nil, err
	}
	return p, first.GetHead(), nil
}

// pullReader is an io.ReadCloser over a Pull stream.
type pullReader struct {
	stream grpc.ServerStreamingClient[agentv1.PullResponse]
	chunk  pullChunk // the last message received
	close  func() error
}

func (p *pullReader) Read(b []byte) (int, error) {
	for p.chunk.in == nil || p.chunk.in.Remaining() == 0 {
		if err := p.stream.RecvMsg(&p.chunk); err != nil {
			return 0, err
		}
	}
	return p.chunk.in.Read(b) // releases each buffer once it is fully read
}

// Close ends the pull and its connection.
func (p *pullReader) Close() error { return p.close() }
