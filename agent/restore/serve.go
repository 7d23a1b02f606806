package restore

import (
	"bufio"
	"cmp"
	"context"
	_ "embed"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/sshexec"
)

// The host agent serves a saved disk on the standard input and output of disk.py, which runs in the guest. After its greeting, disk.py
// sends requests. Those for a read are answered with the bytes. The last one has the result of the script.

//go:embed disk.py
var diskScript string

const (
	// savedDiskFile shows the saved disk to restore.sh.
	savedDiskFile = "/run/hl-restore.disk"
	// greeting follows whatever a login script has printed.
	greeting = "hl-restore disk 1\n"
	// maxRequestBytes is the limit of disk.py, but a guest is not trusted to keep it.
	maxRequestBytes = 1 << 20
	maxLoginLines   = 1000
)

// answerTimeout is how long the guest waits for the bytes of a read. It exceeds the host's own wait for its storage.
var answerTimeout = time.Minute

// savedDisk is a disk in an archive.
type savedDisk interface {
	io.ReaderAt
	Size() int64
}

type requestKind byte

const (
	requestRead requestKind = 'R' // Number is the offset
	requestEnd  requestKind = 'E' // Number is the script's exit code, and its output follows
)

type diskRequest struct {
	Kind   requestKind
	Number uint64
	Length uint32
}

// errNoResult says that disk.py has ended before its script. The end of the command tells why.
var errNoResult = errors.New("the guest has stopped reading the backup")

// runWithDisk runs a script in the guest, to which savedDiskFile shows the disk. A failed read outranks the script's result, because a
// file then looks missing.
func runWithDisk(ctx context.Context, shell Shell, disk savedDisk, script string) (guest.Result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	requests, stdout := io.Pipe()
	stdin, answers := io.Pipe()
	var stderr sshexec.Output
	command := []string{
		"unshare", "-m", "--propagation", "slave", "python3", "-I", "-B", "-c", diskScript,
		savedDiskFile, strconv.FormatInt(disk.Size(), 10), fmt.Sprint(answerTimeout.Seconds()), "sh", "-c", script,
	}

	ended := make(chan error)
	go func() {
		_, err := shell.RunCommand(ctx, command, stdin, stdout, &stderr)
		stdin.Close()
		stdout.Close()
		ended <- err
	}()

	res, err := serveDisk(bufio.NewReader(requests), answers, disk)
	if err == nil && res.Exit != 0 && ctx.Err() != nil { // the script has failed because its connection was cut
		err = errNoResult
	}
	answers.Close()
	requests.Close()
	if err != nil && !errors.Is(err, errNoResult) {
		cancel()
	}
	runErr := <-ended

	res.Stderr = stderr.Bytes()
	if errors.Is(err, errNoResult) {
		return res, cmp.Or(runErr, errdefs.Errorf(errdefs.ErrUnavailable, "%w: %s", err, guest.Tail(res.Stderr, 3)))
	}
	return res, err
}

// serveDisk answers requests until the last one.
func serveDisk(requests *bufio.Reader, answers io.Writer, disk savedDisk) (guest.Result, error) {
	if err := awaitGreeting(requests); err != nil {
		return guest.Result{}, err
	}

	buffer := make([]byte, maxRequestBytes)
	for {
		var req diskRequest
		if binary.Read(requests, binary.BigEndian, &req) != nil {
			return guest.Result{}, errNoResult
		}
		if !req.isValid(disk) {
			return guest.Result{}, errdefs.Errorf(errdefs.ErrRefused, "the guest has sent the invalid request %+v", req)
		}

		data := buffer[:req.Length]
		if req.Kind == requestEnd {
			if _, err := io.ReadFull(requests, data); err != nil {
				return guest.Result{}, errNoResult
			}
			return guest.Result{Exit: int(req.Number), Stdout: data}, nil
		}

		if n, err := disk.ReadAt(data, int64(req.Number)); n < len(data) {
			return guest.Result{}, err
		}
		if _, err := answers.Write(data); err != nil {
			return guest.Result{}, errNoResult
		}
	}
}

func (req diskRequest) isValid(disk savedDisk) bool {
	size := uint64(disk.Size())
	isOnDisk := req.Number <= size && uint64(req.Length) <= size-req.Number
	return req.Length <= maxRequestBytes && (req.Kind == requestEnd || (req.Kind == requestRead && isOnDisk))
}

func awaitGreeting(requests *bufio.Reader) error {
	for range maxLoginLines {
		line, err := requests.ReadSlice('\n')
		switch {
		case string(line) == greeting:
			return nil
		case errors.Is(err, io.EOF):
			return errNoResult
		}
	}
	return errdefs.Errorf(errdefs.ErrRefused, "a login script of the guest prints too much")
}
