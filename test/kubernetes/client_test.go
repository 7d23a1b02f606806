//go:build kubernetes

package kubernetes

import (
	"errors"
	"strings"
)

// clientCommand returns the command with which the client asks a URL: once, or until its standard input ends.
func clientCommand(url string) []string {
	return []string{"ip", "netns", "exec", "client", "app", "-ask=" + url}
}

// startClient has the client ask a URL ten times a second. stop returns a line for each request.
func (c *cluster) startClient(url string, flags ...string) (stop func() string) {
	c.t.Helper()
	var out strings.Builder
	client := inSite(c.t.Context(), append(clientCommand(url), flags...)...)
	client.Stdout, client.Stderr = &out, &out
	stdin, err := client.StdinPipe()
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { stdin.Close() })
	if err := client.Start(); err != nil {
		c.t.Fatal(err)
	}
	return func() string {
		c.t.Helper()
		if err := errors.Join(stdin.Close(), client.Wait()); err != nil {
			c.t.Fatalf("the client: %v\n%s", err, &out)
		}
		return out.String()
	}
}

// awaitAnswer waits until the client gets an answer from a URL, and returns it.
func (c *cluster) awaitAnswer(url string) (answer string) {
	c.t.Helper()
	c.await(url, func() error {
		answer = c.must(clientCommand(url)...)
		if !strings.HasPrefix(answer, "ok") {
			return errors.New(answer)
		}
		return nil
	})
	return answer
}
