package shell

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"syscall"
	"time"

	"mvdan.cc/sh/v3/interp"
	"mvdan.cc/sh/v3/syntax"
)

// stdinFile returns a reader as the file that the interpreter wants. For any other reader, a goroutine copies into a
// socket. It ends when the reader does, or at its next write after done.
func stdinFile(r io.Reader) (f *os.File, done func(), err error) {
	switch r := r.(type) {
	case *os.File:
		return r, func() {}, nil
	case nil:
		f, err := os.Open(os.DevNull)
		return f, func() { f.Close() }, err
	}

	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, nil, err
	}
	go func() {
		w := os.NewFile(uintptr(ends[1]), "stdin")
		_, _ = io.Copy(w, r) // a broken pipe is the script's end
		w.Close()
	}()

	f = os.NewFile(uintptr(ends[0]), "stdin")
	return f, func() { f.Close() }, nil
}

// readAtOnce replaces "IFS= read -r NAME" with an assignment if a whole line has arrived on a socket. The builtin makes
// a system call for each byte, and an agent sends each of its probes as one long line.
func readAtOnce(ctx context.Context, args []string) []string {
	hc := interp.HandlerCtx(ctx)
	in, isFile := hc.Stdin.(*os.File)
	if ifs := hc.Env.Get("IFS"); !isFile || len(args) != 3 || args[1] != "-r" || !ifs.IsSet() || ifs.Str != "" {
		return args
	}

	line, whole := peekLine(ctx, in)
	quoted, err := syntax.Quote(string(line), syntax.LangBash)
	if !whole || err != nil {
		return args
	}
	_, _ = io.CopyN(io.Discard, in, int64(len(line))+1) // these bytes have arrived
	return []string{"eval", args[2] + "=" + quoted}
}

// peekLine waits for input, and returns its first line without consuming it.
func peekLine(ctx context.Context, socket *os.File) (line []byte, whole bool) {
	conn, err := socket.SyscallConn()
	if err != nil {
		return nil, false
	}
	defer context.AfterFunc(ctx, func() { _ = socket.SetReadDeadline(time.Now()) })()

	buffer := make([]byte, 32<<10)
	_ = conn.Read(func(fd uintptr) bool { // the builtin reports an error
		n, _, err := syscall.Recvfrom(int(fd), buffer, syscall.MSG_PEEK)
		line, _, whole = bytes.Cut(buffer[:max(n, 0)], []byte("\n"))
		return !errors.Is(err, syscall.EAGAIN)
	})
	return line, whole
}
