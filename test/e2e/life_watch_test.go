//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/internal/sys/sleep"
)

// sampleTime is shorter than any restart of a server.
const sampleTime = 250 * time.Millisecond

// whenSettled has a check run as soon as there is nothing to do.
func (l *life) whenSettled(check func()) { l.checks = append(l.checks, check) }

// supervise watches an action, and what it takes to settle afterwards. The machines in must boot once, those in may at most once,
// and no others. No acknowledged write is lost, and no two servers are down together.
func (l *life) supervise(must, may []string, act func()) {
	booted := l.watchBoots()
	checkWrites := l.keepWriting()
	mostDown := l.watchServers()
	act()
	l.whenSettled(func() {
		checkWrites()
		down := mostDown()
		switch {
		case l.controllerKilled: // that stops no machine, but may end the command early
			must, may = nil, slices.Concat(must, may)
		case l.faulty:
			return
		}
		l.mustHaveBooted(booted(), must, may)
		if down > 1 && !l.quorumMayEnd {
			l.t.Errorf("%d servers were down together", down)
		}
	})
}

// watchBoots returns a function that lists the hosts and VMs that have booted since, in order.
func (l *life) watchBoots() func() []string {
	all := func() []string { return strings.Fields(l.read("boots.log")) }
	before := len(all())
	return func() []string { return all()[before:] }
}

func (l *life) mustHaveBooted(booted, must, may []string) {
	for i, name := range booted {
		if slices.Contains(booted[:i], name) {
			l.t.Errorf("%s has booted twice: %q", name, booted)
		}
		if !slices.Contains(must, name) && !slices.Contains(may, name) {
			l.t.Errorf("%s has booted without cause: %q", name, booted)
		}
	}
	for _, name := range must {
		if !slices.Contains(booted, name) {
			l.t.Errorf("%s has not booted: %q", name, booted)
		}
	}
}

// repeat calls do again and again, until the returned function is called.
func (l *life) repeat(do func(context.Context)) (end func()) {
	ctx, cancel := context.WithCancel(l.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ok := true; ok; ok = sleep.For(ctx, sampleTime) {
			do(ctx)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// keepWriting writes to etcd through each server in turn. The returned function ends that, and wants all acknowledged writes.
func (l *life) keepWriting() (check func()) {
	prefix := "/" + l.newName("writes") + "/"
	servers := l.servers
	var tried int
	var acknowledged []string
	end := l.repeat(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		tried++
		key := fmt.Sprint(prefix, tried)
		if _, err := servers[tried%len(servers)].Put(ctx, key, ""); err == nil {
			acknowledged = append(acknowledged, key)
		}
	})

	return func() {
		end()
		if len(acknowledged) == 0 && !l.faulty {
			l.t.Error("etcd has acknowledged no write")
		}

		lost := acknowledged
		for _, kv := range l.readEtcd(servers[0], prefix).Kvs {
			lost = slices.DeleteFunc(lost, func(key string) bool { return key == string(kv.Key) })
		}
		if len(lost) > 0 {
			l.t.Errorf("acknowledged writes are lost: %q", lost)
		}
	}
}

func (l *life) readEtcd(server *clientv3.Client, prefix string) (r *clientv3.GetResponse) {
	l.eventually("etcd answers", func() (bool, string) {
		ctx, cancel := context.WithTimeout(l.t.Context(), 5*time.Second)
		defer cancel()
		var err error
		r, err = server.Get(ctx, prefix, clientv3.WithPrefix())
		return err == nil, fmt.Sprint(err)
	})
	return r
}

// watchServers returns a function that ends the watch, and says how many servers were down together. A restart in the lab is too
// short for watchQuorum.
func (l *life) watchServers() (mostDown func() int) {
	most := 0
	end := l.repeat(func(ctx context.Context) {
		down := 0
		dialer := net.Dialer{Timeout: sampleTime}
		for i := range 3 {
			conn, err := dialer.DialContext(ctx, "tcp", fmt.Sprintf("%s.%d:2379", l.net, 101+i))
			if err == nil {
				conn.Close()
			} else if errors.Is(err, syscall.ECONNREFUSED) {
				down++
			}
		}
		most = max(most, down)
	})
	return func() int {
		end()
		return most
	}
}
