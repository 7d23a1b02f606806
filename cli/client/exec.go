package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// ReadOutput runs a command as root in a guest, and returns its standard output. An exit code other than 0 is an error.
func (c *Controller) ReadOutput(ctx context.Context, guest string, stdin []byte, argv ...string) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.Exec(ctx, &controllerv1.ExecRequest{Guest: guest, Argv: argv, Stdin: stdin})
	if err != nil {
		return nil, err
	}

	var stdout, stderr bytes.Buffer
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return stdout.Bytes(), nil
		}
		if err != nil {
			return nil, err
		}

		stdout.Write(part.GetStdout())
		stderr.Write(part.GetStderr())
		if part.GetExit() != 0 {
			return stdout.Bytes(), fmt.Errorf("%s: %s", guest, cmp.Or(strings.TrimSpace(stderr.String()), fmt.Sprint("exit code ", part.GetExit())))
		}
	}
}
