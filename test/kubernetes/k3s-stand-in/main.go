//go:build kubernetes

// Command k3s-stand-in is a stand-in for k3s. It runs the upstream programs of Kubernetes, containerd and an embedded
// etcd, with the paths, tokens and joins of k3s. It shares no code with the product, since common errors would cancel.
//
// It is only for a test's own network: one CA signs everything, and each node gets its key over plain HTTP.
//
// testdata/k3s.sh starts it, with STAND_IN_VERSION set, and with that version of Kubernetes on PATH.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	log.SetFlags(0)
	log.SetPrefix("stand-in: ")
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil && ctx.Err() == nil {
		log.Fatalf("level=fatal msg=%q", err)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return errors.New("name a command: server, agent or proxy")
	}

	c, err := readConfig(args[0], args[1:])
	if err != nil {
		return err
	}
	if err := os.WriteFile("/proc/self/comm", []byte("k3s-"+args[0]), 0); err != nil {
		return err
	}

	switch {
	case args[0] == "server" && c.flags.last("cluster-reset") == "true":
		err := restore(ctx, c, c.flags.last("cluster-reset-restore-path"))
		if err == nil {
			fmt.Fprintln(os.Stderr, "Managed etcd cluster membership has been reset")
		}
		return err
	case args[0] == "server":
		return runNode(ctx, c, (*nodeProcess).startServer)
	case args[0] == "agent":
		return runNode(ctx, c, (*nodeProcess).startAgent)
	case args[0] == "token" && len(args) > 1 && args[1] == "rotate":
		return rotateToken(ctx, c, parseFlags(args[2:]).last("new-token"))
	case args[0] == "proxy":
		return runNode(ctx, c, (*nodeProcess).startProxyOnly)
	}
	return fmt.Errorf("the stand-in has no command %s", args[0])
}
