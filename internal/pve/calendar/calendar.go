// Package calendar reads the schedules of Proxmox's jobs, which resemble systemd's calendar events. Proxmox itself runs the jobs.
package calendar

import (
	"regexp"
)

// listOf returns the pattern of a field: *, or a list of values and ranges. Each can have a repetition.
func listOf(value string) string {
	item := `(\*|` + value + `(\.\.` + value + `)?)(/\d+)?`
	return item + `(,` + item + `)*`
}

const (
	keyword = `minutely|hourly|daily|weekly|monthly|yearly|annually|quarterly|semi-?annually`
	weekday = `(mon(day)?|tue(sday)?|wed(nesday)?|thu(rsday)?|fri(day)?|sat(urday)?|sun(day)?)`
	days    = weekday + `((,|\.\.)` + weekday + `)*`
)

var (
	minutes = listOf(`[0-5]?\d`)
	date    = `(` + listOf(`\d{4}`) + `-)?` + listOf(`(0?[1-9]|1[0-2])`) + `-` + listOf(`(0?[1-9]|[12]\d|3[01])`)
	clock   = `(` + listOf(`([01]?\d|2[0-3])`) + `:` + minutes + `(:` + minutes + `)?|` + minutes + `)`

	event       = regexp.MustCompile(`(?i)^((` + keyword + `) |(` + days + ` +)?(` + date + ` +)?(` + clock + ` +)?)(UTC )?$`)
	onlyMinutes = regexp.MustCompile(`(?i)(^| )` + minutes + `( UTC)?$`)
)

// Characters is a simple pattern that every schedule matches.
var Characters = regexp.MustCompile(`^[A-Za-z0-9*][A-Za-z0-9*:,./ -]{0,127}$`)

// IsEvent reports whether a text is a schedule.
func IsEvent(text string) bool { return Characters.MatchString(text) && event.MatchString(text+" ") }

// LacksHour reports whether a schedule gives minutes but no hour, as 3 does. Proxmox runs such a job every hour.
func LacksHour(schedule string) bool { return onlyMinutes.MatchString(schedule) }

var daily = regexp.MustCompile(`^(daily|\d{1,2}:\d{1,2})$`)

// IsDaily reports whether a schedule is one time of each day, in its usual forms.
func IsDaily(schedule string) bool { return daily.MatchString(schedule) }
