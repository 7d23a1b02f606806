package notify

import (
	"context"
	"net"
	"net/textproto"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// startMailServer starts an SMTP server for one session. The channel receives all that the client sent, when the session has ended.
func startMailServer(t *testing.T) (address string, session <-chan string) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	expect.NoError(t, "Listen", err)
	t.Cleanup(func() { listener.Close() })

	received := make(chan string, 1)
	go func() {
		defer close(received)
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		received <- serveMail(textproto.NewConn(conn))
	}()
	return listener.Addr().String(), received
}

// serveMail accepts every command, and returns the lines that it has read.
func serveMail(conn *textproto.Conn) string {
	var lines []string
	reply := "220 ready"
	for conn.PrintfLine("%s", reply) == nil {
		line, err := conn.ReadLine()
		if err != nil {
			break
		}
		lines = append(lines, line)

		switch line {
		case "DATA":
			_ = conn.PrintfLine("354 continue") // a broken connection ends the loop
			message, _ := conn.ReadDotLines()
			lines = append(lines, message...)
			reply = "250 queued"
		case "QUIT":
			reply = "221 bye"
		default:
			reply = "250 ok"
		}
	}
	return strings.Join(lines, "\n")
}

func TestMailIsDelivered(t *testing.T) {
	address, session := startMailServer(t)
	s, err := newService("smtp://" + address + "/?from=home@example.org&to=anna@example.org&subject=Alert")
	expect.NoError(t, "newService", err)

	expect.NoError(t, "send", s.send(t.Context(), "pve1 is unreachable", true))
	expect.Contains(t, <-session, "MAIL FROM:<home@example.org>", "RCPT TO:<anna@example.org>", "Subject: Alert", "\n\npve1 is unreachable")
}

func TestMailURLOfAnEarlierReleaseReachesItsServer(t *testing.T) {
	const addresses = "?from=home@example.org&to=anna@example.org"

	for url, want := range map[string][]string{
		"smtp://" + addresses:  {"dial localhost:25\n"},
		"smtp:///" + addresses: {"dial localhost:25\n"},

		"smtp://anna@/" + addresses + "&auth=none": {"dial localhost:25\n"},

		"smtp://:2525/?from=root&to=root,anna@example.org": {
			"dial localhost:2525\n", "MAIL FROM:<root@localhost>", "RCPT TO:<root@localhost>", "RCPT TO:<anna@example.org>",
		},
		"smtp://host.invalid/?from=Lab,+Home+<home@example.org>&to=anna@example.org": {
			"dial host.invalid:25\n", "MAIL FROM:<home@example.org>", `From: "Lab, Home" <home@example.org>`,
		},
		`smtp://host.invalid/?from="a,b,c"+<home@example.org>&to=anna@example.org`: {`From: "a,b,c" <home@example.org>`},
	} {
		t.Run(url, func(t *testing.T) {
			s, err := newService(url)
			expect.NoError(t, "newService", err)

			server, session := startMailServer(t)
			var dialled string
			dial := func(ctx context.Context, _, address string) (net.Conn, error) {
				dialled = address
				return new(net.Dialer).DialContext(ctx, "tcp", server)
			}

			expect.NoError(t, "send", s.sendOver(t.Context(), network{dial: dial}, "text", false))
			expect.Contains(t, "dial "+dialled+"\n"+<-session, want...)
		})
	}
}
