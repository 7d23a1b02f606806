package health

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/test/expect"
)

const readError = "I/O error, dev sdb, sector 8 op 0x0:(READ) flags 0x0"

func record(sinceBoot time.Duration, message string) string {
	return fmt.Sprintf("3,1,%d,-;%s\n SUBSYSTEM=block\n", sinceBoot.Microseconds(), message)
}

// newLog returns the path of a kernel's log, and a function that appends to it.
func newLog(t *testing.T) (k *kernelLog, path string, add func(text string)) {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "kmsg"))
	expect.NoError(t, "write the log", err)
	k = &kernelLog{}
	t.Cleanup(k.close)
	t.Cleanup(func() { _ = file.Close() })

	return k, file.Name(), func(text string) {
		_, err := file.WriteString(text)
		expect.NoError(t, "write the log", err)
	}
}

func describeFaults(k *kernelLog) string {
	var all []string
	for _, f := range k.faults() {
		all = append(all, fmt.Sprint(human.Word(f.GetKind(), "KERNEL_FAULT_KIND_"), " ", f.GetDevice(), " ", f.GetCount()))
	}
	return strings.Join(all, "; ")
}

func TestKernelLinesGiveTheirFaults(t *testing.T) {
	for lines, want := range map[string]string{
		readError + "\n" + readError:                                  "disk sdb 2",
		"critical medium error, dev nvme1n1, sector 8 op 0x1:(WRITE)": "disk nvme1n1 1",
		"I/O error, dev sdb, sector 8 op 0x3:(DISCARD)":               "",
		"I/O error, dev sr0, sector 8 op 0x0:(READ)":                  "",
		"EXT4-fs error (device dm-1): something":                      "disk dm-1 1",

		"oom-kill:task_memcg=/qemu.slice/120.scope,task=kvm\nOut of memory: Killed process 7 (kvm)":         "oom 120 1",
		"oom-kill:task_memcg=/lxc/130/ns,task=java\nMemory cgroup out of memory: Killed process 7 (java)":   "",
		"oom-kill:task_memcg=/lxc/130/ns\noom-kill:task_memcg=/system.slice\nOut of memory: Killed process": "oom  1",

		`e1000e 0000:00:1f.6 eno1: Detected Hardware Unit Hang:\x0a  TDH <1>`:  "nic eno1 1",
		"igb 0000:01:00.0: Detected Tx Unit Hang":                              "nic 0000:01:00.0 1",
		"NETDEV WATCHDOG: enp2s0 (r8169): transmit queue 0 timed out":          "nic enp2s0 1",
		"r8169 0000:02:00.0 enp2s0: NETDEV WATCHDOG: CPU: 1: transmit queue 0": "nic enp2s0 1",
	} {
		k, path, add := newLog(t)
		for message := range strings.SplitSeq(lines, "\n") {
			add(record(time.Second, message))
		}
		k.read(path, time.Minute)
		expect.Equal(t, lines, describeFaults(k), want)
	}
}

func TestKernelFaultEndsADayAfterItsLastLine(t *testing.T) {
	k, path, add := newLog(t)
	add(record(time.Hour, readError))
	k.read(path, 30*time.Hour)
	expect.Equal(t, "faults from before the agent's start", describeFaults(k), "")

	line := record(29*time.Hour, readError)
	add(line[:20])
	k.read(path, 31*time.Hour)
	add(line[20:])
	k.read(path, 31*time.Hour)
	k.read(path, 54*time.Hour)
	expect.Equal(t, "faults after 23 hours", describeFaults(k), "disk sdb 1")

	k.read(path, 55*time.Hour)
	expect.Equal(t, "faults after 24 hours", describeFaults(k), "")
}
