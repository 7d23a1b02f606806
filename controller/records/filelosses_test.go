package records

import (
	"slices"
	"testing"
	"time"

	"github.com/homeiac/homelab/test/expect"
)

// nights is the history of one volume with a backup each night, of which the last five are kept.
type nights struct {
	BackupHistory
	count int64
}

const secondsPerNight = 24 * 60 * 60

func (n *nights) backUpWith(totals, setAside Totals) {
	n.count++
	n.AddBackup(time.Unix(n.count*secondsPerNight, 0), map[string]Totals{"/v": totals}, setAside)

	kept := slices.Clone(n.Counted[max(0, len(n.Counted)-5):])
	for _, night := range n.held() {
		kept = append(kept, night*secondsPerNight)
	}
	n.KeepOnly(kept)
}

func (n *nights) backUp(files ...int64) *nights {
	for _, count := range files {
		n.backUpWith(Totals{Files: count, Bytes: count << 20}, n.SetAside)
	}
	return n
}

func (n *nights) held() (all []int64) {
	f := n.Folders["/v"]
	for _, loss := range f.Losses {
		held, _ := f.FindHeld(loss, func(int64) bool { return true })
		all = append(all, held.At/secondsPerNight)
	}
	return all
}

func TestLossHoldsTheNewestBackupThatHasTheFiles(t *testing.T) {
	for name, c := range map[string]struct{ files, held []int64 }{
		"growth":                   {[]int64{100, 200, 300}, nil},
		"half is gone":             {[]int64{200, 100}, nil},
		"a small volume shrinks":   {[]int64{20, 1}, nil},
		"a small volume is empty":  {[]int64{3, 0}, []int64{1}},
		"a wipe":                   {[]int64{100, 200, 1, 1, 1, 1, 1, 1, 1}, []int64{2}},
		"a wipe over three nights": {[]int64{200, 190, 120, 70}, []int64{2}},
		"a part is back":           {[]int64{200, 1, 150, 150, 150, 150, 150, 150}, []int64{1}},
		"the files are back":       {[]int64{200, 1, 180}, nil},
		"a second wipe":            {[]int64{200, 1, 100, 1}, []int64{1, 3}},
	} {
		expect.DeepEqual(t, name, new(nights).backUp(c.files...).held(), c.held)
	}
}

func TestBytesShowALossAmongThumbnails(t *testing.T) {
	n := &nights{}
	n.backUpWith(Totals{Files: 4000, Bytes: 5 << 30}, Totals{})
	n.backUpWith(Totals{Files: 3000, Bytes: 1 << 30}, Totals{})
	expect.DeepEqual(t, "held", n.held(), []int64{1})
}

func TestOwnRestoreIsNoLoss(t *testing.T) {
	n := new(nights).backUp(200)
	n.backUpWith(Totals{Files: 10, Bytes: 10 << 20}, Totals{Files: 200, Bytes: 200 << 20})
	n.backUpWith(Totals{Files: 10, Bytes: 10 << 20}, Totals{})
	expect.None(t, "held after files were set aside", n.held())

	n = new(nights).backUp(10, 200)
	n.ChangeFolder("/v", func(f *FolderHistory) { f.GoBackTo(time.Unix(secondsPerNight, 0)) })
	expect.None(t, "held after going back", n.backUp(10).held())
}

func TestAcceptedDownloadFolderStaysQuietUntilItStaysFull(t *testing.T) {
	n := new(nights).backUp(300, 50)
	n.ChangeFolder("/v", (*FolderHistory).Accept)
	for range 10 {
		expect.None(t, "held in a usual week", n.backUp(300, 300, 300, 300, 300, 300, 40).held())
	}

	expect.None(t, "held after 31 full nights", n.backUp(slices.Repeat([]int64{300}, 31)...).held())
	expect.Equal(t, "losses afterwards", len(n.backUp(40).held()), 1)

	n.ChangeFolder("/v", (*FolderHistory).Accept)
	expect.Equal(t, "losses below half of the accepted totals", len(n.backUp(10).held()), 1)
}
