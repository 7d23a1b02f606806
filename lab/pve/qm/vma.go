package qm

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/homeiac/homelab/internal/pve/vma/vmatest"
	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/fail"
)

// With real Kubernetes, these files are in the folder beside a data disk and a system disk.
const (
	realBlocks = "blocks"
	realSystem = "usr/lib/systemd/systemd-journald"
)

// writeVMA writes a real archive to file, from the copy of the VM in the folder dir.
func (d *dump) writeVMA(file, dir string, c *conf, config []byte) error {
	a := vmatest.Archive{Time: d.start, Config: config}
	isReal := false
	for _, drive := range c.main.drives() {
		if !drive.inBackup() {
			continue
		}
		saved, err := readSavedDisk(disk.Tree(filepath.Join(dir, drive.key)))
		if err != nil {
			return err
		}
		if blocks, ok := saved.Data.(*os.File); ok {
			defer blocks.Close()
			isReal = true
		}
		saved.Name = "drive-" + drive.key
		a.Disks = append(a.Disks, saved)
	}

	out, err := os.Create(file)
	if err != nil {
		return err
	}
	return errors.Join(d.compress(out, a, isReal), out.Close())
}

// readSavedDisk returns the blocks of a real file system, or a tar file of a simulated one.
func readSavedDisk(dir string) (vmatest.Disk, error) {
	const sector = 512
	if blocks, err := os.Open(filepath.Join(dir, realBlocks)); err == nil {
		size, err := blocks.Seek(0, io.SeekEnd)
		return vmatest.Disk{Data: blocks, Size: size}, err
	}
	_, missing := os.Stat(dir)
	if _, err := os.Stat(filepath.Join(dir, realSystem)); err == nil || missing != nil {
		return vmatest.Disk{Size: 2 * sector}, nil //nolint:nilerr // the disk is empty
	}

	var packed bytes.Buffer
	err := disk.Pack(&packed, dir)
	return vmatest.Disk{Data: bytes.NewReader(packed.Bytes()), Size: int64(packed.Len())}, err
}

// compress uses the real zstd for real blocks, because only its output can be read in pieces. LZO is not simulated.
func (d *dump) compress(out io.Writer, a vmatest.Archive, isReal bool) error {
	switch format := d.options["compress"]; {
	case format == "gzip":
		w := gzip.NewWriter(out)
		return errors.Join(vmatest.Write(w, a), w.Close())
	case format != "zstd":
		return vmatest.Write(out, a)
	case isReal:
		r, w := io.Pipe()
		defer r.Close()
		go func() { w.CloseWithError(vmatest.Write(w, a)) }()
		cmd := exec.CommandContext(d.Context(), "/usr/bin/zstd", "--threads=1")
		cmd.Stdin = r
		cmd.Stdout = out
		return cmd.Run()
	}

	w, err := zstd.NewWriter(out, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(128<<10))
	if err != nil {
		return err
	}
	return errors.Join(vmatest.Write(w, a), w.Close())
}

// checkArchive fails like the unpacking of a damaged archive. A copy of the VM that lacks a disk stands for a file that is cut short.
func (r *restore) checkArchive(saved []drive) error {
	file := strings.TrimSuffix(r.dir, disk.Tree(""))
	info, err := os.Stat(file)
	if err != nil || !strings.HasSuffix(file, ".zst") {
		return nil //nolint:nilerr // the fault vzdump writes only the copy
	}
	for _, d := range saved {
		if _, err := os.Stat(filepath.Join(r.dir, d.key)); err != nil {
			if err := os.Truncate(file, info.Size()-1); err != nil {
				return err
			}
		}
	}

	switch err := checkZstd(file); {
	case err == nil:
		return nil
	case errors.Is(err, io.ErrUnexpectedEOF):
		r.Printf("%s : Read error (39) : premature end\n", filepath.Base(file))
	default:
		r.Printf("%s : Decoding error (36) : Data corruption detected\n", filepath.Base(file))
	}
	r.Printf("vma: restore failed - short vma extent (2738688 < 3801600)\n")
	return fail.With(255, "command 'set -o pipefail && %s' failed: exit code 133", r.pipeline())
}

func checkZstd(file string) error {
	in, err := os.Open(file)
	if err != nil {
		return err
	}
	defer in.Close()
	decoder, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return err
	}
	defer decoder.Close()

	_, err = io.Copy(io.Discard, decoder)
	return err
}
