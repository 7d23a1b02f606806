// Command plugin serves the Proxmox driver as a plugin. Usage: plugin ROOT STATE.
package main

import (
	"os"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox"
)

func main() {
	driver.Serve(proxmox.New(proxmox.Config{Root: os.Args[1], Proc: "/proc", State: os.Args[2], Log: driver.PluginLog()}))
}
