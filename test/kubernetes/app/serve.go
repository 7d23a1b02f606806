//go:build kubernetes

package main

import (
	"context"
	"errors"
	"net/http"
	"os"
	"time"
)

// serve answers from start on, and refuses connections as soon as ctx ends. After the time end, it records a clean
// end in /ended, under its pod's name.
func serve(ctx context.Context, address string, start, end time.Duration) error {
	select {
	case <-time.After(start):
	case <-ctx.Done():
		return nil
	}
	server := &http.Server{Addr: address, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	context.AfterFunc(ctx, func() { server.Close() })
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	time.Sleep(end)
	return os.WriteFile("/ended/"+os.Getenv("HOSTNAME"), nil, 0o644)
}
