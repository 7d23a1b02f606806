package loopbacktest

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

func TestServerCanRestartAtItsAddress(t *testing.T) {
	address := Address(t)
	for range 2 {
		if _, err := net.Dial("tcp", address); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("while nobody listens: %v", err)
		}
		server, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		_ = server.Close()
	}
}

func TestPortIsNeverHandedOutTwice(t *testing.T) {
	// By chance alone, two of so many would be the same in 99 runs of 100.
	given := map[string]bool{}
	for range 400 {
		address := Address(t)
		if given[address] {
			t.Fatalf("%s was handed out twice", address)
		}
		given[address] = true
	}
}
