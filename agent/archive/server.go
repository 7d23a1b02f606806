package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/internal/text/human"
)

// chunkSize is the unit in which a Backup Server stores a disk.
const chunkSize = 4 << 20

// Server says how to reach an archive on a Proxmox Backup Server.
type Server struct {
	// Repository is USER@SERVER[:PORT]:STORE, and Snapshot is vm/ID/TIME.
	Repository, Snapshot string
	// Namespace and KeyFile may be empty.
	Namespace, KeyFile    string
	Password, Fingerprint string
}

// imageOptions returns the options of QEMU's pbs driver for a disk.
func (s Server) imageOptions(disk string) string {
	options := "driver=pbs"
	add := func(key, value string) {
		if value != "" {
			options += "," + key + "=" + strings.ReplaceAll(value, ",", ",,")
		}
	}
	add("repository", s.Repository)
	add("snapshot", s.Snapshot)
	add("archive", disk+".img.fidx")
	add("namespace", s.Namespace)
	add("keyfile", s.KeyFile)
	return options
}

// snapshot is an archive on a Backup Server.
type snapshot struct {
	store   *Store
	server  Server
	options Options
	exports []*export
}

// export is a qemu-nbd that serves one disk.
type export struct {
	client nbdClient
	cache  cache
	err    error // of the first failed read

	kill  context.CancelFunc
	ended chan struct{}
	// stderr and runErr may be read after ended is closed.
	stderr bytes.Buffer
	runErr error
}

func (s *snapshot) close() {
	for _, e := range s.exports {
		e.stop()
	}
}

func (s *snapshot) openDisk(ctx context.Context, name string) (int64, readFunc, error) {
	folder, err := os.MkdirTemp("", "hl-nbd") // only root may enter it
	if err != nil {
		return 0, nil, err
	}
	socket := filepath.Join(folder, "socket")
	e := s.startExport(ctx, name, socket)
	s.exports = append(s.exports, e)

	if err = e.connect(ctx, socket); err != nil {
		err = e.fail(ctx, err)
	}
	_ = os.RemoveAll(folder) // a connection needs no name
	if err == nil && s.options.Verify {
		err = e.verify(ctx, s.options)
	}
	return e.client.size, e.read, err
}

func (s *snapshot) startExport(ctx context.Context, disk, socket string) *export {
	ctx, kill := context.WithCancel(ctx)
	e := &export{cache: cache{size: cacheSize, partSize: chunkSize}, kill: kill, ended: make(chan struct{})}

	cmd := s.store.command(ctx, "qemu-nbd", "--read-only", "--socket", socket, "--image-opts", s.server.imageOptions(disk))
	cmd.Env = append(cmd.Env, "PBS_PASSWORD="+s.server.Password)
	if s.server.Fingerprint != "" {
		cmd.Env = append(cmd.Env, "PBS_FINGERPRINT="+s.server.Fingerprint)
	}
	cmd.Stderr = &e.stderr
	cmd.WaitDelay = time.Second
	go func() {
		e.runErr = run(cmd)
		close(e.ended)
	}()
	return e
}

func (e *export) connect(ctx context.Context, socket string) error {
	var err error
	wait.Until(ctx, 10*time.Millisecond, accessTimeout, func() bool {
		select {
		case <-e.ended:
			err = cmp.Or(e.runErr, errors.New("the program has ended"))
			return true
		default:
			e.client.conn, err = net.Dial("unix", socket)
			return err == nil
		}
	})
	if err != nil {
		return err
	}
	return e.client.shakeHands(ctx)
}

func (e *export) stop() {
	e.kill()
	<-e.ended
	if e.client.conn != nil {
		e.client.conn.Close()
	}
	e.cache.parts = nil
}

// fail stops the export, and classifies the error. NBD has only error numbers, so the reason is in the output of qemu-nbd.
func (e *export) fail(ctx context.Context, err error) error {
	e.stop()
	reason := strings.Join(strings.Fields(e.stderr.String()), " ")

	switch {
	case ctx.Err() != nil:
		e.err = context.Cause(ctx)
	case parse.Damage("", reason) != "":
		e.err = fmt.Errorf("%w: %s", ErrDamaged, reason)
	case strings.Contains(reason, "open_image failed") && strings.Contains(reason, "No such file or directory"):
		e.err = errdefs.Errorf(errdefs.ErrNotFound, "the archive has no such disk: %s", reason)
	default: // err is not wrapped, because io.EOF would mean the end of the disk
		e.err = errdefs.Errorf(errdefs.ErrUnavailable, "%s", human.Join(": ", "qemu-nbd", err.Error(), reason))
	}
	return e.err
}

// verify reads all chunks. Proxmox's library checks each against its digest.
func (e *export) verify(ctx context.Context, options Options) error {
	limiter := options.newLimiter()
	for offset := int64(0); offset < e.client.size; offset += chunkSize {
		chunk, err := e.readChunk(ctx, int(offset/chunkSize))
		if err != nil {
			return err
		}
		options.report(offset+int64(len(chunk)), e.client.size)
		if err := limiter.WaitN(ctx, len(chunk)); err != nil {
			return err
		}
	}
	return nil
}

func (e *export) read(ctx context.Context, p []byte, offset int64) error {
	for len(p) > 0 {
		chunk, err := e.readChunk(ctx, int(offset/chunkSize))
		if err != nil {
			return err
		}
		n := copy(p, chunk[offset%chunkSize:])
		p = p[n:]
		offset += int64(n)
	}
	return nil
}

func (e *export) readChunk(ctx context.Context, number int) ([]byte, error) {
	if e.err != nil {
		return nil, e.err
	}
	if chunk := e.cache.find(number); chunk != nil {
		return chunk, nil
	}

	offset := int64(number) * chunkSize
	chunk := e.cache.takeBuffer()[:min(chunkSize, e.client.size-offset)]
	if err := e.client.read(ctx, chunk, offset); err != nil {
		return nil, e.fail(ctx, err)
	}
	e.cache.add(number, chunk)
	return chunk, nil
}
