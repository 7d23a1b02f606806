package image

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"testing"
)

func TestClosedConnectionIsNotReportedAsCause(t *testing.T) {
	for _, tc := range []struct {
		err  error
		want string
	}{
		{&url.Error{Op: "Get", URL: "https://me:secret@example.com", Err: &net.OpError{Op: "read", Net: "tcp", Err: net.ErrClosed}}, "the connection was closed"},
		{fmt.Errorf("read: %w", net.ErrClosed), "the connection was closed"},
		{io.ErrUnexpectedEOF, "unexpected EOF"},
		{errors.New("no such host"), "no such host"},
	} {
		if got := withoutURL(tc.err).Error(); got != tc.want {
			t.Errorf("%v: got %q", tc.err, got)
		}
	}
}
