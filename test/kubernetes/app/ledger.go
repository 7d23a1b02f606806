//go:build kubernetes

package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

const (
	ledgerFile = "/data/ledger"
	eventsFile = "/events/log"
)

// ledger acknowledges writes that it has only in memory.
type ledger struct {
	mu      sync.Mutex
	entries []byte
}

// ServeHTTP answers /write with a new entry, records /preStop, and answers any other path with all entries.
func (l *ledger) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch r.URL.Path {
	case "/write":
		entry := " " + rand.Text()
		l.entries = append(l.entries, entry...)
		fmt.Fprint(w, entry)
	case "/preStop":
		_ = recordEvent("preStop") // the test misses the line
	default:
		_, _ = w.Write(l.entries)
	}
}

// keepLedger serves until its image's stop signal. Then it needs the time flush to store its entries.
func keepLedger(address string, flush time.Duration) error {
	stop := stopSignal()
	stored, err := os.ReadFile(ledgerFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	l := &ledger{entries: stored}
	server := &http.Server{Addr: address, Handler: l}
	go func() {
		<-stop
		server.Close()
	}()
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}

	time.Sleep(flush)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := os.WriteFile(ledgerFile, l.entries, 0o644); err != nil {
		return err
	}
	return recordEvent("flushed")
}

// actAsStorage records when it is told to stop.
func actAsStorage() error {
	<-stopSignal()
	return recordEvent("ended")
}

// stopSignal delivers the STOPSIGNAL of the image test.invalid/ledger. From now on, SIGTERM ends the program at once.
func stopSignal() <-chan os.Signal {
	signal.Reset(syscall.SIGTERM)
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGUSR1)
	return stop
}

// recordEvent adds ROLE:EVENT to a file that the pods of a Node share.
func recordEvent(event string) error {
	file, err := os.OpenFile(eventsFile, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(file, "%s:%s\n", os.Getenv("ROLE"), event)
	return errors.Join(err, file.Close())
}
