package restore

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"io"
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

func TestRequestsOfAGuestAreBounded(t *testing.T) {
	disk := io.NewSectionReader(bytes.NewReader(make([]byte, 4<<20)), 0, 4<<20)
	for name, req := range map[string]diskRequest{
		"behind the end": {requestRead, 4<<20 - 511, 512},
		"an overflow":    {requestRead, math.MaxUint64, 512},
		"a long read":    {requestRead, 0, maxRequestBytes + 1},
		"a long result":  {requestEnd, 0, math.MaxUint32},
		"another kind":   {'W', 0, 512},
	} {
		requests := bytes.NewBufferString("Welcome\n" + greeting)
		expect.NoError(t, "Write", binary.Write(requests, binary.BigEndian, req))
		var answers bytes.Buffer

		_, err := serveDisk(bufio.NewReader(requests), &answers, disk)

		expect.ErrorText(t, name, err, "invalid request")
		expect.Equal(t, name+": answered bytes", answers.Len(), 0)
	}
}

func TestSavedDiskIsMountedWithoutHarm(t *testing.T) {
	_, subtests, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	if !inNamespaces(t, "^"+t.Name()+"$/"+subtests) {
		return
	}
	run := func(name string, test func(*realGuest)) {
		t.Run(name, func(t *testing.T) { test(newRealGuest(t)) })
	}

	run("failed read", (*realGuest).failRead)
	run("stalled agent", (*realGuest).stallAgent)
	run("killed server", (*realGuest).killServer)
	run("cut connection", (*realGuest).cutConnection)
	run("saved errors=panic", (*realGuest).overruleSavedOptions)
	run("partition and login script", (*realGuest).restoreFromPartition)
	run("disk order", (*realGuest).copyInDiskOrder)
	run("no FUSE", (*realGuest).refuseWithoutFUSE)
}

// watchedDisk calls a function before each read, which fails if that function does.
type watchedDisk struct {
	savedDisk
	before func(offset int64) error
}

func (d watchedDisk) ReadAt(p []byte, offset int64) (int, error) {
	if err := d.before(offset); err != nil {
		return 0, err
	}
	return d.savedDisk.ReadAt(p, offset)
}

// copyWith copies the claim, and calls interrupt at each read while the contents of its files are copied.
func (g *realGuest) copyWith(interrupt func() error) error {
	g.sh(`head -c 4M /dev/urandom >"$claim/large"`)
	g.backUp()
	g.replaceTool("cp", `$real "$@"; : >/run/copying`)
	present := g.files(disk)
	t := g.target(claim, "")

	err := copyTarget(g.t.Context(), g, t, watchedDisk{g.savedDisk(), func(int64) error {
		if _, err := os.Stat("/run/copying"); err == nil {
			return interrupt()
		}
		return nil
	}})

	g.wantNothingLeft(t, present)
	return err
}

func (g *realGuest) wantNothingLeft(t target, present []string) {
	g.t.Helper()
	expect.Error(g.t, g.try(verbSwap, t), errdefs.ErrRefused, "is gone")
	g.must(t, verbDiscard)
	expect.DeepEqual(g.t, "the disk", g.files(disk), present)
	expect.Absent(g.t, g.sh(`ls -A "$disk"; cat /proc/[0-9]*/mountinfo 2>/dev/null | grep hl-restore || true`), "hl-restore")
}

func (g *realGuest) failRead() {
	failure := errors.New("the NAS is off")

	expect.Error(g.t, g.copyWith(func() error { return failure }), failure)
}

func (g *realGuest) stallAgent() {
	defer func(usual time.Duration) { answerTimeout = usual }(answerTimeout)
	answerTimeout = time.Second

	err := g.copyWith(func() error {
		g.sh("timeout 20 flock /run/hl-restore.lock true") // the script must end by itself
		return nil
	})

	expect.Error(g.t, err, errdefs.ErrUnavailable, "does not respond")
}

func (g *realGuest) killServer() {
	g.login = "echo $$ >/run/server; "

	err := g.copyWith(func() error {
		g.sh(`kill -KILL "$(cat /run/server)"; timeout 20 flock /run/hl-restore.lock true`)
		return nil
	})

	expect.Error(g.t, err, errdefs.ErrUnavailable)
}

// cutConnection ends a script that reads nothing at that moment.
func (g *realGuest) cutConnection() {
	g.backUp()
	present := g.files(disk)
	g.sh("mkfifo /run/copying")
	g.replaceTool("cp", `$real "$@"; echo >/run/copying; exec /bin/sleep 20`)
	t := g.target(claim, "")
	ctx, cut := context.WithCancel(g.t.Context())
	ended := make(chan error)
	go func() { ended <- copyTarget(ctx, g, t, g.savedDisk()) }()
	g.sh("timeout 20 cat /run/copying")

	cut()

	g.sh("timeout 10 flock /run/hl-restore.lock true")
	expect.Error(g.t, <-ended, errdefs.ErrUnavailable)
	g.wantNothingLeft(t, present)
}

// overruleSavedOptions only reads the options, because a damaged file system would stop this machine without the guard.
func (g *realGuest) overruleSavedOptions() {
	g.backUp()
	g.sh("tune2fs -e panic /run/backup")
	g.replaceTool("cp", `cat /proc/fs/ext4/"$(basename "$(findmnt -no SOURCE /run/hl-restore)")"/options >/run/options; exec $real "$@"`)

	g.must(g.target(claim, ""), verbCopy)

	expect.Contains(g.t, g.sh("cat /run/options"), "errors=remount-ro")
}

func (g *realGuest) restoreFromPartition() {
	saved := g.files(claim)
	g.backUp()
	g.sh(`cd /run; mv backup part; truncate -s 40M backup
printf '1M,4M\n5M,32M\n' | sfdisk -q --label gpt backup
mkfs.ext4 -qF -E offset=1048576 backup 4M; dd if=part of=backup bs=1M seek=5 conv=notrunc status=none; rm -r "$claim"`)
	g.login = "printf 'Welcome\\nhl-restore'; "

	g.must(g.target(claim, ""), verbCopy)

	expect.DeepEqual(g.t, "the copy", g.files(disk+"/.hl-restore/r-1/copy"), saved)
}

// copyInDiskOrder has files whose names are in another order than their blocks.
func (g *realGuest) copyInDiskOrder() {
	g.sh(`cd "$claim"; for n in $(seq 30); do head -c 300K /dev/urandom >"$(echo $n | cksum | cut -c 1-6)"; sync -f .; done`)
	g.backUp()
	g.replaceTool("cp", `$real "$@"; : >/run/copying`)

	var last int64
	stepsBack := 0
	err := copyTarget(g.t.Context(), g, g.target(claim, ""), watchedDisk{g.savedDisk(), func(offset int64) error {
		if _, err := os.Stat("/run/copying"); err == nil && offset < last {
			stepsBack++
		}
		last = offset
		return nil
	}})

	expect.NoError(g.t, "copy", err)
	if stepsBack > 3 {
		g.t.Errorf("the copy has gone back on the disk %d times, want at most 3", stepsBack)
	}
	g.sh(`cd "$claim"; for name in [0-9]?????; do cmp "$name" "$disk/.hl-restore/r-1/copy/$name"; done`)
}

func (g *realGuest) refuseWithoutFUSE() {
	g.backUp()
	g.sh("mount --bind /dev/null /dev/fuse")
	defer g.sh("umount /dev/fuse")

	expect.Error(g.t, g.try(verbCopy, g.target(claim, "")), errdefs.ErrRefused, "FUSE", "#restore-files-without-homelab")
}
