package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// kvm simulates QEMU. It writes its pid file, serves the QMP socket and the guest agent's socket if
// there is one, and exits on request. Files next to the host's root control it, where N is the
// VMID:
//
//   - status-N is the answer to query-status. The commands stop and cont change it. With -S, the answer is prelaunch until cont.
//   - sticky-N resets the status to its content after each query.
//   - mute-qmp-N and mute-qga-N silence the sockets.
//   - deaf-N makes the guest ignore a shutdown.
//   - busy-N is the number of QMP connections to serve before one gets no answer.
//   - resets-N gets one letter for each reset.
func kvm(argv []string) int {
	flag := func(name string) string {
		for i, a := range argv[:len(argv)-1] {
			if a == name {
				return argv[i+1]
			}
		}
		return ""
	}
	id := flag("-id")
	root := filepath.Dir(filepath.Dir(filepath.Dir(argv[0]))) // root/usr/bin/kvm
	run := filepath.Join(root, "run/qemu-server")
	say := func(name string) string {
		data, err := os.ReadFile(filepath.Join(filepath.Dir(root), name+"-"+id))
		if err != nil {
			return ""
		}
		return strings.TrimSpace(string(data)) + " "
	}
	set := func(name, text string, flags int) {
		f, err := os.OpenFile(filepath.Join(filepath.Dir(root), name+"-"+id), os.O_CREATE|os.O_WRONLY|flags, 0o644)
		if err == nil {
			_, _ = f.WriteString(text)
			_ = f.Close()
		}
	}
	if err := os.Chdir(run); err != nil { // keeps the socket paths short
		return 1
	}
	var once sync.Once
	end := func() {
		once.Do(func() {
			for _, kind := range []string{"pid", "qmp", "qga"} {
				_ = os.Remove(filepath.Join(run, id+"."+kind))
			}
			os.Exit(0)
		})
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	serve := func(kind, greeting string, answer func(command string, arguments json.RawMessage) any) error {
		l, err := net.Listen("unix", id+"."+kind)
		if err != nil {
			return err
		}
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				// Serve one client at a time, like QEMU.
				if say("mute-"+kind) != "" {
					_, _ = bufio.NewReader(c).ReadString(0)
					c.Close()
					continue
				}
				if n, err := strconv.Atoi(strings.TrimSpace(say("busy"))); err == nil && kind == "qmp" {
					if set("busy", strconv.Itoa(n-1), os.O_TRUNC); n == 0 {
						_, _ = bufio.NewReader(c).ReadString(0)
						c.Close()
						continue
					}
				}
				fmt.Fprint(c, greeting)
				in := bufio.NewScanner(c)
				for in.Scan() {
					var m struct {
						Execute   string          `json:"execute"`
						Arguments json.RawMessage `json:"arguments"`
					}
					if json.Unmarshal(in.Bytes(), &m) != nil {
						continue
					}
					data, _ := json.Marshal(map[string]any{"return": answer(m.Execute, m.Arguments)})
					_, _ = c.Write(append(data, '\n'))
					down := m.Execute == "system_powerdown" || m.Execute == "guest-shutdown"
					if m.Execute == "quit" || (down && say("deaf") == "") {
						end()
					}
				}
				c.Close()
			}
		}()
		return nil
	}
	prelaunch := slices.Contains(argv, "-S")
	if err := serve("qmp", "{\"QMP\": {}}\n{\"event\": \"NICE\"}\n", func(command string, _ json.RawMessage) any {
		switch command {
		case "query-status":
			status := strings.TrimSpace(say("status"))
			if sticky := strings.TrimSpace(say("sticky")); sticky != "" {
				set("status", sticky, os.O_TRUNC) // takes effect at the next query
			}
			if status == "" {
				status = "running"
			}
			if prelaunch {
				status = "prelaunch"
			}
			return map[string]any{"status": status, "running": status == "running"}
		case "stop":
			set("status", "paused", os.O_TRUNC)
		case "cont":
			prelaunch = false
			set("status", "running", os.O_TRUNC)
		case "system_reset":
			set("resets", "r", os.O_APPEND)
		}
		return map[string]any{}
	}); err != nil {
		return 1
	}
	if strings.Contains(strings.Join(argv, " "), id+".qga") {
		// Start with the remains of an interrupted exchange, unless the file clean-N exists.
		left := "{\"return\": 4711}\n"
		if say("clean") != "" {
			left = ""
		}
		if err := serve("qga", left, func(command string, arguments json.RawMessage) any {
			switch command {
			case "guest-exec", "guest-exec-status":
				return commands.answer(command, arguments)
			case "guest-sync":
				var a struct{ ID int64 }
				_ = json.Unmarshal(arguments, &a)
				return a.ID
			case "guest-network-get-interfaces":
				return []any{
					map[string]any{"name": "lo", "ip-addresses": []any{map[string]any{"ip-address": "127.0.0.1"}}},
					map[string]any{"name": "eth0", "ip-addresses": []any{map[string]any{"ip-address": "fe80::1"}, map[string]any{"ip-address": "192.168.4.212"}}},
				}
			}
			return map[string]any{}
		}); err != nil {
			return 1
		}
	}
	if err := os.WriteFile(id+".pid", []byte(strconv.Itoa(os.Getpid())+"\n"), 0o600); err != nil {
		return 1
	}
	<-signals
	end()
	return 0
}
