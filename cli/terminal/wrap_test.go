package terminal

import (
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestCommandStaysOnOneLine(t *testing.T) {
	got := (&Terminal{Columns: 40}).Wrap("it is kept; to delete it: hlctl guests delete web; or leave it as it is", 2)
	if want := "it is kept; to delete it:\n  hlctl guests delete web; or leave it\n  as it is"; got != want {
		t.Errorf("Wrap = %q, want %q", got, want)
	}
}

func TestSizeStaysWithItsUnit(t *testing.T) {
	got := (&Terminal{Columns: 30}).Wrap("its disk is kept in VM 299 (8 GiB)", 0)
	if want := "its disk is kept in VM 299\n(8 GiB)"; got != want {
		t.Errorf("Wrap = %q, want %q", got, want)
	}
}

func TestCommandThatIsTooLongIsNotBroken(t *testing.T) {
	for _, command := range []string{
		"hlctl --spec trial guests recreate --outdated media --destroy media",
		"qm set 298 --scsi1 VOLUME; qm set 201 --delete scsi1",
		"pvesm set local --content iso,images,snippets,backup",
	} {
		got := (&Terminal{Columns: 40}).Wrap("it is kept\nto do it: "+command, 4)
		if want := "it is kept\n    to do it:\n    " + command; got != want {
			t.Errorf("Wrap = %q, want %q", got, want)
		}
	}
}

func TestLongLinesAreWrappedOnlyOnATerminal(t *testing.T) {
	const text = "error: short\n  the controller does not respond within the timeout"
	for isTerm, want := range map[bool]string{false: text, true: "error: short\n  the controller does not respond\n    within the timeout"} {
		if got := (&Terminal{Columns: 40, OutIsTerm: isTerm}).WrapLongLines(text); got != want {
			t.Errorf("terminal = %t: got %q, want %q", isTerm, got, want)
		}
	}
}

func TestWrapKeepsAQuotedNameIntact(t *testing.T) {
	const command = `qmrestore 'nas:backup/Jan'\''s  VM, before (an) upgrade.vma' 201`
	expect.Contains(t, (&Terminal{Columns: 40}).Wrap("then restore the VM: "+command, 2), command)
}
