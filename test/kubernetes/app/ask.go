//go:build kubernetes

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"
)

// pollURL prints a line for each request: "ok" and the answer, or its time and its error. A slow request delays no other. Each has two
// seconds, and none is repeated, except by net/http when the server closes an idle connection.
func pollURL(url string, keepAlive bool) {
	client := &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: !keepAlive}}
	done := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(done)
	}()

	var requests sync.WaitGroup
	defer requests.Wait()
	for began := range time.Tick(100 * time.Millisecond) {
		requests.Go(func() {
			answer, err := get(client, url)
			if err != nil {
				fmt.Println(began.UTC().Format("15:04:05.0"), err)
				return
			}
			fmt.Printf("ok%s\n", answer)
		})

		select {
		case <-done:
			return
		default:
		}
	}
}

func get(client *http.Client, url string) ([]byte, error) {
	if query, ok := strings.CutPrefix(url, "dns://"); ok {
		server, name, _ := strings.Cut(query, "/")
		return nil, resolve(server, name, client.Timeout)
	}

	response, err := client.Get(url)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, errors.New(response.Status)
	}
	return io.ReadAll(response.Body)
}

func resolve(server, name string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()

	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server)
	}}
	_, err := resolver.LookupIP(ctx, "ip4", name)
	return err
}
