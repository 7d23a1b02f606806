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
	end := flag.Duration("end", 0, "the time from SIGTERM to its end")
	crash := flag.Bool("crash", false, "fail at once")
	url := flag.String("ask", "", "ask this URL ten times a second, until standard input ends")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	switch {
	case *crash:
		log.Fatal("crashing, as asked")
	case *url != "":
		ask(*url)
	case *listen != "":
		if err := serve(ctx, *listen, *start, *end); err != nil {
			log.Fatal(err)
		}
	default:
		<-ctx.Done()
	}
}
