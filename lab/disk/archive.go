package disk

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
)

// In an archive, the content of a simulated disk is a tar file of the folder beside its volume.

// holeRecord has the size of a large file without content, such as one that fills a disk.
const holeRecord = "HOMELAB.hole"

// Pack writes the files of a folder as a tar file.
func Pack(w io.Writer, dir string) error {
	out := tar.NewWriter(w)
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		name, _ := filepath.Rel(dir, path) // it is below dir
		return packFile(out, path, name, info)
	})
	return errors.Join(err, out.Close())
}

func packFile(out *tar.Writer, path, name string, info fs.FileInfo) error {
	link, _ := os.Readlink(path) // most files are no links
	header := &tar.Header{Name: name, Mode: int64(info.Mode().Perm()), ModTime: info.ModTime(), Linkname: link, Format: tar.FormatPAX}
	switch {
	case info.IsDir():
		header.Typeflag = tar.TypeDir
	case link != "":
		header.Typeflag = tar.TypeSymlink
	case isHole(info):
		header.PAXRecords = map[string]string{holeRecord: strconv.FormatInt(info.Size(), 10)}
	default:
		header.Size = info.Size()
	}
	if err := out.WriteHeader(header); err != nil || header.Size == 0 {
		return err
	}

	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = io.Copy(out, file)
	return err
}

// Unpack is the reverse of Pack.
func Unpack(r io.Reader, dir string) error {
	in := tar.NewReader(r)
	for {
		header, err := in.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case !filepath.IsLocal(header.Name):
			return fmt.Errorf("%q is outside of the disk", header.Name)
		}
		if err := unpackFile(in, header, filepath.Join(dir, header.Name)); err != nil {
			return err
		}
	}
}

func unpackFile(in io.Reader, header *tar.Header, path string) error {
	mode := fs.FileMode(header.Mode)
	switch header.Typeflag {
	case tar.TypeDir:
		return errors.Join(os.MkdirAll(path, 0o700), os.Chmod(path, mode|0o700))
	case tar.TypeSymlink:
		return os.Symlink(header.Linkname, path)
	}

	file, err := os.Create(path)
	if err != nil {
		return err
	}
	hole, _ := strconv.ParseInt(header.PAXRecords[holeRecord], 10, 64) // most files have none
	_, err = io.Copy(file, in)
	return errors.Join(err, file.Truncate(header.Size+hole), file.Chmod(mode), file.Close(), os.Chtimes(path, header.ModTime, header.ModTime))
}

func isHole(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Blocks == 0
}

// archiveSizeFile is in the folder beside an archive.
const archiveSizeFile = "size"

// SetArchiveSize gives an archive the size that it would have with real disks.
func SetArchiveSize(archive string, size int64) error {
	return os.WriteFile(filepath.Join(Tree(archive), archiveSizeFile), strconv.AppendInt(nil, size, 10), 0o644)
}

// ArchiveSize returns that size, or the real one if that is larger.
func ArchiveSize(archive string, info fs.FileInfo) int64 {
	text, _ := os.ReadFile(filepath.Join(Tree(archive), archiveSizeFile)) // a test may have made the file
	size, _ := strconv.ParseInt(string(text), 10, 64)
	return max(size, info.Size())
}
