package archive

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/vma"
)

// openFile returns a reader for an archive's file, with an index that was found or is built now.
func (s *Store) openFile(ctx context.Context, at Location, options Options) (*pieceReader, error) {
	f, err := openArchiveFile(ctx, at.Path)
	if err != nil {
		return nil, err
	}
	r := newPieceReader(s, f, fmt.Sprintln(at.Volid, f.size, f.opened.ModTime().UnixNano()))

	switch extension := filepath.Ext(at.Path); extension {
	case ".vma", ".zst":
		if !options.Verify && r.findIndex(ctx, at, options) {
			break
		}
		err = r.indexInPlace(ctx, extension == ".zst", options)
		if errors.Is(err, vma.ErrNotSeekable) {
			err = r.unpack(ctx, options)
		} else if err == nil && r.indexFile.folder == s.Dir {
			_ = s.publish(r.indexFile, roleOf(at, options), at.Volid) // without it, the next reader only takes longer
		}
	case ".gz", ".lzo":
		err = r.unpack(ctx, options)
	default:
		err = errdefs.Errorf(errdefs.ErrUnsupported, "the format %q is not supported", extension)
	}

	if err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

// findIndex loads a stored index. It deletes one that is damaged or outdated.
func (r *pieceReader) findIndex(ctx context.Context, at Location, options Options) bool {
	f, info, err := r.store.openIndex(at, options)
	if err != nil {
		return false
	}

	err = r.loadIndex(ctx, f)
	if err != nil && ctx.Err() == nil {
		_ = r.store.remove(func(e entry) bool { return os.SameFile(e.info, info) }) // an index that cannot be deleted is replaced
	}
	return err == nil
}

// loadIndex makes f the reader's index, or closes it.
func (r *pieceReader) loadIndex(ctx context.Context, f *file) error {
	r.bindIndex(ctx, f)
	index, err := vma.LoadIndex(&r.readIndex, f.size, r.key)
	if err != nil {
		f.close()
		return err
	}
	r.index, r.indexFile = index, f
	return nil
}

func (r *pieceReader) indexInPlace(ctx context.Context, isZstd bool, options Options) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return r.buildIndex(ctx, startStream(ctx, r.file, options), isZstd)
}

// buildIndex writes the index to the root disk. Without room there, it uses a temporary file beside the archive.
func (r *pieceReader) buildIndex(ctx context.Context, content io.Reader, isZstd bool) error {
	expected := r.file.size / 100
	f, rootErr := r.store.createIndex(expected)
	if rootErr != nil {
		var err error
		if f, err = r.store.createTemporary(ctx, r.file.folder, expected); err != nil {
			return fmt.Errorf("its index fits neither on the host nor beside it: %w; %w", rootErr, err)
		}
	}

	out := bufio.NewWriterSize(writerFunc(func(p []byte) error { return f.append(ctx, p) }), 1<<20)
	err := vma.WriteIndex(out, content, isZstd, r.key)
	if err == nil {
		err = out.Flush()
	}
	if err != nil {
		f.close()
		return err
	}
	return r.loadIndex(ctx, f)
}

// unpack replaces the reader's file with an uncompressed temporary copy beside it, and indexes that copy on the way.
func (r *pieceReader) unpack(ctx context.Context, options Options) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	explain := func(err error) error {
		if err == nil {
			return nil
		}
		return fmt.Errorf("it must be unpacked beside itself, because it lacks vzdump's usual zstd compression: %w", err)
	}
	unpacked, err := r.store.createTemporary(ctx, r.file.folder, r.file.size)
	if err != nil {
		return explain(err)
	}
	out := bufio.NewWriterSize(writerFunc(func(p []byte) error { return explain(unpacked.append(ctx, p)) }), vma.PieceSize)

	err = r.store.decompress(ctx, startStream(ctx, r.file, options), r.file.os.Name(), func(content io.Reader) error {
		if err := r.buildIndex(ctx, io.TeeReader(content, out), false); err != nil {
			return err
		}
		return out.Flush()
	})

	r.file.close()
	r.file = unpacked
	return err
}

// decompress passes the content of a compressed archive to use.
func (s *Store) decompress(ctx context.Context, compressed *stream, name string, use func(io.Reader) error) error {
	if filepath.Ext(name) != ".lzo" {
		content, err := vma.Decompress(compressed, name)
		if err != nil {
			return err
		}
		return use(content)
	}

	content, out := io.Pipe()
	var lzop sync.WaitGroup
	lzop.Go(func() { out.CloseWithError(s.runLzop(ctx, compressed, out)) })
	defer lzop.Wait()
	defer content.Close() // ends lzop if use has failed
	return use(content)
}

func (s *Store) runLzop(ctx context.Context, compressed *stream, out io.Writer) error {
	var stderr bytes.Buffer
	cmd := s.command(ctx, "lzop", "-dc")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = compressed, out, &stderr
	err := run(cmd)

	var exit *exec.ExitError
	switch {
	case compressed.failure != nil: // lzop takes a failed read for a cut file
		return compressed.failure
	case errors.As(err, &exit) && exit.ExitCode() == 1:
		return fmt.Errorf("%w: %s", ErrDamaged, strings.TrimSpace(stderr.String()))
	case err != nil:
		return fmt.Errorf("run lzop: %w", err)
	}
	return nil
}
