//go:build kubernetes

// Command hl-lab is the lab with another guest OS: each VM boots Debian in a container. Proxmox's programs and the kvm
// process stay the lab's. It keeps the lab's name, by which that finds its processes. It runs only inside a site.
package main

import (
	"log"
	"os"
	"runtime"

	"github.com/homeiac/homelab/lab"
	"github.com/homeiac/homelab/lab/guest"
)

func main() {
	runtime.GOMAXPROCS(1)
	if vmid := os.Args[len(os.Args)-1]; guest.IsOS(os.Args, vmid) {
		if err := runContainer(); err != nil {
			log.Fatal(err)
		}
		return
	}
	if code, ok := lab.Simulate(os.Args); ok {
		os.Exit(code)
	}
	if err := lab.Command().Execute(); err != nil {
		log.Fatal(err)
	}
}
