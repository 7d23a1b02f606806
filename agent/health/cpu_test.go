package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/test/expect"
)

// setSensor takes the files of a chip as FILE=CONTENT.
func (m *machine) setSensor(files string) {
	for file := range strings.FieldsSeq(files) {
		name, content, _ := strings.Cut(file, "=")
		m.write("sys/class/hwmon/hwmon3/"+name, content+"\n")
	}
}

// isHotAfter reads the CPU for some minutes under a load.
func (m *machine) isHotAfter(minutes, loadPercent int) bool {
	for range minutes {
		used := int(m.cpu.times.User)*100 + 100*loadPercent
		idle := int(m.cpu.times.Idle)*100 + 100*(100-loadPercent)
		m.write("proc/stat", fmt.Sprintf("cpu %d 0 0 %d 0 0 0 0 0 0\n", used, idle))
		m.readCPU()
		time.Sleep(cpuInterval)
	}
	return m.cpu.latest.GetHot()
}

func TestCPUIsHotOnlyIfItsLoadDoesNotExplainIt(t *testing.T) {
	for _, c := range []struct {
		files string
		load  int
		want  bool
	}{
		{"name=coretemp temp1_input=90000 temp1_crit=100000", 79, true},
		{"name=coretemp temp1_input=89000 temp1_crit=100000", 5, false},
		{"name=coretemp temp1_input=99000 temp1_crit=100000", 81, false},
		{"name=k10temp temp1_input=95000 temp1_max=70000", 26, false},
		{"name=k10temp temp1_input=95000", 24, true},
		{"name=k10temp temp1_input=95000 temp2_label=Tdie temp2_input=68000", 5, false},
		{"name=it87 temp1_input=127000", 5, false},
	} {
		onMachine(t, func(t *testing.T, m *machine) {
			m.setSensor(c.files)
			expect.Equal(t, fmt.Sprint(c.files, " at the load ", c.load), m.isHotAfter(61, c.load), c.want)
		})
	}
}

func TestCPUIsHotAfterAnHourAndUntilItCoolsDown(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.setSensor("name=coretemp temp1_input=95000 temp1_crit=100000")
		m.isHotAfter(30, 10)
		m.isHotAfter(1, 100)
		expect.Equal(t, "hot 59 minutes after a full load", m.isHotAfter(60, 10), false)
		expect.Equal(t, "hot after an hour", m.isHotAfter(1, 10), true)

		m.setSensor("temp1_input=86000")
		expect.Equal(t, "hot at 86 °C", m.isHotAfter(1, 100), true)
		m.setSensor("temp1_input=")
		expect.Equal(t, "hot without a reading", m.isHotAfter(1, 10), true)
		m.setSensor("temp1_input=85000")
		expect.Equal(t, "hot at 85 °C", m.isHotAfter(1, 10), false)
	})
}
