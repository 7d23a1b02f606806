package guest

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"

	"github.com/homeiac/homelab/lab/guest/k3s"
	"github.com/homeiac/homelab/lab/guest/qga"
	"github.com/homeiac/homelab/lab/guest/system"
)

// runGuestOS runs the child process: it gets its machine, the power button and plugged disks over
// descriptor 3 and the guest agent's channel on 4.
func runGuestOS() int {
	control, err := fileConn(3)
	if err != nil {
		fmt.Fprintln(os.Stderr, "guest:", err)
		return 1
	}
	channel, err := fileConn(4)
	if err != nil {
		fmt.Fprintln(os.Stderr, "guest:", err)
		return 1
	}

	r := bufio.NewReader(control)
	line, err := r.ReadBytes('\n')
	if err != nil {
		fmt.Fprintln(os.Stderr, "guest: no machine:", err)
		return 1
	}
	var m system.Machine
	if err := json.Unmarshal(line, &m); err != nil {
		fmt.Fprintln(os.Stderr, "guest:", err)
		return 1
	}

	reason, err := Boot(context.Background(), m, channel, func(o *system.OS) { go serveControl(r, o) })
	if err != nil {
		fmt.Fprintln(os.Stderr, "guest:", err)
		return 1
	}

	if reason == system.Reboot {
		return exitReboot
	}
	return exitOff
}

// serveControl passes the machine's messages to the OS, until the connection ends.
func serveControl(r *bufio.Reader, o *system.OS) {
	for {
		line, err := r.ReadBytes('\n')
		if err != nil {
			return
		}

		var msg message
		_ = json.Unmarshal(line, &msg) // anything else is ignored
		switch msg.Do {
		case "powerdown":
			o.Shutdown(system.PowerOff)
		case "plug":
			o.Plug(msg.Disk)
		case "medium":
			o.ChangeCloudInitVolume(msg.Disk.Volume)
		case "unplug":
			o.Unplug(msg.Disk.ID)
		}
	}
}

func fileConn(fd uintptr) (net.Conn, error) {
	f := os.NewFile(fd, "socket")
	if f == nil {
		return nil, fmt.Errorf("descriptor %d is not there", fd)
	}
	defer f.Close()
	return net.FileConn(f)
}

// Boot runs a guest OS with k3s in this process until the OS shuts down or ctx is cancelled, which is a power cut.
// The guest agent answers on channel. with is called with the OS before it runs. Both may be nil.
func Boot(ctx context.Context, m system.Machine, channel net.Conn, with func(*system.OS)) (system.Reason, error) {
	o, err := system.New(m, k3s.Install)
	if err != nil {
		return system.Killed, err
	}
	if with != nil {
		with(o)
	}

	if channel != nil {
		actx, cancel := context.WithCancel(ctx)
		a := qga.New(o)
		done := make(chan struct{})
		go func() {
			defer close(done)
			_ = a.Serve(actx, channel) // returns when the channel closes
		}()
		defer func() {
			cancel()
			channel.Close()
			<-done
			a.Close()
		}()
	}
	return o.Run(ctx)
}
