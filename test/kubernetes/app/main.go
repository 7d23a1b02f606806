//go:build kubernetes

// Command app is the tests' application, and its client. Without arguments it only waits, as a pod's sandbox does.
package main

import (
	"context"
	"flag"
	"log"
	"os/signal"
	"syscall"
)

func main() {
	listen := flag.String("listen", "", "serve at this address")
	start := flag.Duration("start", 0, "the time before it serves")
	end := flag.Duration("end", 0, "the time from the stop signal to its end")
	crash := flag.Bool("crash", false, "fail at once")
	url := flag.String("ask", "", "ask this URL, or dns://SERVER/NAME, ten times a second, until standard input ends")
	keepAlive := flag.Bool("keep-alive", false, "keep the connections of -ask open")
	ledger := flag.String("ledger", "", "take writes at this address, and store them at the end")
	storage := flag.Bool("storage", false, "record the stop signal")
	event := flag.String("record", "", "record this event")
	webhook := flag.String("webhook", "", "be an admission webhook at this address")
	target := flag.String("forward", "", "forward the connections of -listen to this address")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()

	var err error
	switch {
	case *crash:
		log.Fatal("crashing, as asked")
	case *url != "":
		pollURL(*url, *keepAlive)
	case *target != "":
		err = forward(ctx, *listen, *target)
	case *listen != "":
		err = serve(ctx, *listen, *start, *end)
	case *ledger != "":
		err = keepLedger(*ledger, *end)
	case *storage:
		err = actAsStorage()
	case *event != "":
		err = recordEvent(*event)
	case *webhook != "":
		err = serveWebhook(ctx, *webhook)
	default:
		<-ctx.Done()
	}
	if err != nil {
		log.Fatal(err)
	}
}
