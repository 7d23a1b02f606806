//go:build kubernetes

package main

import (
	"context"
	"errors"
	"io"
	"net"
	"time"
)

// forward passes each connection on to target, as the rules of ServiceLB do, until ctx ends.
func forward(ctx context.Context, address, target string) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { listener.Close() })

	for {
		client, err := listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return err
		}
		go relay(client, target)
	}
}

// relay copies in both directions, until one side closes its connection.
func relay(client net.Conn, target string) {
	defer client.Close()
	server, err := net.DialTimeout("tcp", target, 5*time.Second)
	if err != nil {
		return
	}

	go func() {
		defer server.Close()
		_, _ = io.Copy(server, client)
	}()
	_, _ = io.Copy(client, server)
}
