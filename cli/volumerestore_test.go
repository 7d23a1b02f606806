package cli

import (
	"testing"
	"time"
	_ "time/tzdata"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestFromIsReadInTheUsersTimeZone(t *testing.T) {
	now := time.Date(2026, 11, 22, 9, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"2026-11-20":           "2026-11-20 23:00:00",
		"2026-11-20 02:00":     "2026-11-20 01:01:00",
		"yesterday":            "2026-11-21 23:00:00",
		"02:00":                "2026-11-22 01:01:00",
		"2026-11-20T02:00:07Z": "2026-11-20 02:00:08",
	} {
		files := &controllerv1.FilesRequest{}
		expect.Equal(t, "error", parseFrom(text, now, files), nil)
		expect.Equal(t, "the end of "+text, files.GetBefore().AsTime().Format(time.DateTime), want)
	}

	expect.Contains(t, parseFrom("last week", now, &controllerv1.FilesRequest{}).Error(), "hlctl volumes ls")
}

func TestZoneIsDescribedAcrossDaylightSavingTime(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	expect.NoError(t, "LoadLocation", err)

	periods := describeZone(time.Date(2026, 11, 22, 9, 0, 0, 0, berlin))
	expect.Equal(t, "the end of summer time", periods[0].GetSince().AsTime().Format(time.DateTime), "2026-10-25 01:00:00")
	expect.DeepEqual(t, "offsets", []int32{periods[0].GetOffset(), periods[1].GetOffset()}, []int32{3600, 7200})
	expect.Equal(t, "periods of UTC", len(describeZone(time.Unix(0, 0).UTC())), 1)
}
