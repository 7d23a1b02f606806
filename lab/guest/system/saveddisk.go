package system

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/guest/shell"
)

// SlowArchives is a file in the folder of a host. While it exists, the host's guests wait before they read a saved disk.
const SlowArchives = "slow-archives"

// partitionStart is the first sector of the root file system on a system disk.
const partitionStart = 2048

// diskRequest is a message of the product's disk.py to the host agent.
type diskRequest struct {
	Kind   byte
	Number uint64
	Length uint32
}

// showSavedDisk stands in for disk.py, whose arguments are FILE SIZE SECONDS COMMAND. It fetches the whole disk, which is a tar file.
func (o *OS) showSavedDisk(ctx context.Context, c *shell.Call, args []string) int {
	size, _ := strconv.ParseInt(args[1], 10, 64)
	c.Printf("\nhl-restore disk 1\n")
	ctx, hangUp := context.WithCancel(ctx)
	defer hangUp()
	answers, input := io.Pipe()
	defer answers.Close()
	go func() {
		_, err := io.Copy(input, c.Stdin)
		input.CloseWithError(err)
		hangUp()
	}()

	dir := o.m.Tree + ".saved" + strconv.FormatInt(time.Now().UnixNano(), 10) + disk.Tree("")
	defer os.RemoveAll(dir)
	if err := errors.Join(o.awaitFastArchives(ctx), disk.Unpack(bufio.NewReaderSize(&remoteDisk{c.Stdout, answers, 0, size}, 128<<10), dir)); err != nil {
		return c.Fail("%v", err)
	}

	var out bytes.Buffer
	script := c.Proc
	script.Stdin = nil
	script.Stdout = &out
	script.Env = maps.Clone(c.Env)
	script.Env[savedDiskVariable] = dir
	code := c.Shell().Exec(ctx, script, args[3:])
	if ctx.Err() != nil {
		return c.Fail("the host agent has ended the connection")
	}

	if err := binary.Write(c.Stdout, binary.BigEndian, diskRequest{'E', uint64(code), uint32(out.Len())}); err != nil {
		return c.Fail("%v", err)
	}
	c.Printf("%s", out.Bytes())
	return 0
}

func (o *OS) awaitFastArchives(ctx context.Context) error {
	for {
		if _, err := os.Stat(filepath.Join(o.m.LabDir, "hosts", o.m.Host, SlowArchives)); err != nil {
			return nil //nolint:nilerr // the fault is off
		}
		if !sleep.For(ctx, 50*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// remoteDisk reads a disk that the host agent serves, from its beginning.
type remoteDisk struct {
	requests     io.Writer
	answers      io.Reader
	offset, size int64
}

func (d *remoteDisk) Read(p []byte) (int, error) {
	p = p[:min(int64(len(p)), 1<<20, d.size-d.offset)]
	if len(p) == 0 {
		return 0, io.EOF
	}
	if err := binary.Write(d.requests, binary.BigEndian, diskRequest{'R', uint64(d.offset), uint32(len(p))}); err != nil {
		return 0, err
	}

	d.offset += int64(len(p))
	if _, err := io.ReadFull(d.answers, p); err != nil {
		return 0, errors.New("the host agent has ended the connection")
	}
	return len(p), nil
}

// savedDiskVariable takes the place of the mount namespace in which the file shows the disk. It has the disk's folder.
const savedDiskVariable = "HL_LAB_SAVED_DISK"

// savedFileSystem returns the file system that begins at an offset of the saved disk.
func savedFileSystem(c *shell.Call, offset string) DataDisk {
	d := DataDisk{Dir: c.Env[savedDiskVariable]}
	d.isPartition = d.hasPartition() && offset == strconv.Itoa(partitionStart*512)
	return d
}

// partx lists the partitions of the saved disk.
func partx(_ context.Context, c *shell.Call) int {
	if len(c.Argv) != 5 || strings.Join(c.Argv[1:4], " ") != "-rg -o START,SECTORS" {
		return c.Refuse(strings.Join(c.Argv, " "))
	}
	if !savedFileSystem(c, "0").hasPartition() {
		return c.Fail("%s: failed to read partition table", c.Argv[4])
	}
	c.Printf("%d 0\n", partitionStart)
	return 0
}

// probeSavedDisk implements "blkid -p -O OFFSET -o value -s TYPE FILE".
func probeSavedDisk(c *shell.Call) int {
	kind, _ := savedFileSystem(c, c.Argv[3]).fileSystem()
	if kind == "" {
		return 2
	}
	c.Printf("%s\n", kind)
	return 0
}

// mountSavedDisk mounts a file system of the saved disk through a loop device.
func (o *OS) mountSavedDisk(c *shell.Call, options, folder string) error {
	const loopMinor = 240
	offset, _, _ := strings.Cut(strings.TrimPrefix(options, "loop,offset="), ",")
	files := savedFileSystem(c, offset).files()
	files.Minor = loopMinor

	c.Shell().NoteMount(folder)
	return o.tree.Mount(folder, files)
}
