//go:build kubernetes

package main

import (
	_ "embed"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net"
	"os"
	"os/exec"
	"syscall"

	"github.com/homeiac/homelab/lab/guest/system"
)

//go:embed boot.sh
var bootScript string

const systemPath = "PATH=/usr/sbin:/usr/bin:/sbin:/bin"

// The exit codes with which systemd-nspawn and the lab's guest OS ask for a reboot.
const nspawnReboots, guestReboots = 133, 42

// runContainer runs one boot of a VM. The kvm process sends the machine and the power button over descriptor 3, and
// the guest agent's channel is descriptor 4.
func runContainer() error {
	syscall.CloseOnExec(3)
	syscall.CloseOnExec(4)
	control := json.NewDecoder(os.NewFile(3, "control"))
	var m system.Machine
	if err := control.Decode(&m); err != nil {
		return err
	}
	if len(m.NICs) != 1 {
		return errors.New("a container needs one network card")
	}

	channelDir := "/run/guests/" + m.Name
	disks, err := newDataDisks(channelDir+"/disks", m.Disks)
	if err != nil {
		return err
	}

	if m.CloudInit != nil {
		if err := disks.insertCloudInit(m.CloudInit); err != nil {
			return err
		}
	}

	cmd := exec.Command("/bin/sh", "-euc", bootScript, "boot", m.Name, m.Tree, m.NICs[0].MAC, channelDir)
	cmd.Env = []string{systemPath}
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	// A loss of power kills this process, and with it all processes and mounts of the namespaces.
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}

	go handleControlMessages(control, cmd.Process, disks)
	go relayGuestAgent(os.NewFile(4, "channel"), channelDir+"/qga.sock")
	err = cmd.Wait()
	if cmd.ProcessState.ExitCode() == nspawnReboots {
		os.Exit(guestReboots)
	}
	return err
}

// handleControlMessages passes the power button on to systemd-nspawn, and plugs disks.
func handleControlMessages(control *json.Decoder, nspawn *os.Process, disks dataDisks) {
	var message struct {
		Do   string
		Disk system.DataDisk
	}
	for control.Decode(&message) == nil {
		var err error
		switch message.Do {
		case "powerdown":
			err = nspawn.Signal(syscall.SIGTERM)
		case "plug":
			err = disks.plug(message.Disk)
		case "medium": // the guest sees a new one at its next boot
			err = disks.unplug(cloudInitSlot)
		case "unplug":
			err = disks.unplug(message.Disk.ID)
		}
		if err != nil {
			log.Printf("%s: %v", message.Do, err)
		}
	}
}

// relayGuestAgent connects the channel to the socket of qemu-guest-agent. While that does not run, requests are lost.
func relayGuestAgent(channel io.ReadWriter, socket string) {
	request := make([]byte, 64<<10)
	for {
		n, err := channel.Read(request)
		if err != nil {
			return
		}
		agent, err := net.Dial("unix", socket)
		if err != nil {
			continue
		}

		go func() { _, _ = io.Copy(channel, agent) }()
		if _, err := agent.Write(request[:n]); err == nil {
			_, _ = io.Copy(agent, channel)
		}
		agent.Close()
	}
}
