package calendar

import (
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestIsEventAcceptsProxmoxsSyntax(t *testing.T) {
	for _, text := range []string{"02:00", "2:30", "sun 01:00", "mon..fri 7..18:00/15", "*/30", "*/2:00", "2,22:30", "monthly", "sat *-1..7 15:00", "*-01-01", "Mon,Wed", "21:00 UTC"} {
		expect.Equal(t, text, IsEvent(text), true)
	}
	for _, text := range []string{"", "25:00", "02:60", "nightly", "0 2 * * *", "2am", "sun 01:00\nscript x", "01:00 sun", "--all"} {
		expect.Equal(t, text, IsEvent(text), false)
	}
}

func TestNumberAloneIsAMinute(t *testing.T) {
	for schedule, want := range map[string]bool{"3": true, "sun 3": true, "*/6": true, "3 UTC": true, "03:00": false, "*:0/30": false, "sun": false,
		"*-01-01": false, "daily": false} {
		expect.Equal(t, schedule, LacksHour(schedule), want)
	}
}

func TestOnlyATimeOfDayIsDaily(t *testing.T) {
	for schedule, want := range map[string]bool{"02:00": true, "2:30": true, "daily": true, "sun 01:00": false, "mon..fri 02:00": false, "": false} {
		expect.Equal(t, schedule, IsDaily(schedule), want)
	}
}
