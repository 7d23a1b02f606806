package schema

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// SplitList splits a list of words as Proxmox does.
func SplitList(s string) []string { return strings.FieldsFunc(s, IsListSeparator) }

// IntOr reads a number, or gives another one when there is none.
func IntOr(v string, otherwise int64) int64 {
	if n, err := strconv.ParseInt(v, 10, 64); err == nil {
		return n
	}
	return otherwise
}

// IsListSeparator reports whether a character separates the words of a list.
func IsListSeparator(r rune) bool { return r == ',' || r == ';' || r == ' ' || r == 0 }

// EncodeText percent-encodes what PVE::Tools::encode_text does.
func EncodeText(s string) string {
	var b strings.Builder
	for _, c := range []byte(s) {
		if c < 0x20 || c >= 0x7f || c == ':' || c == '%' {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// DecodeText is the opposite of EncodeText.
func DecodeText(s string) string {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '%' && i+2 < len(s) {
			if n, err := strconv.ParseUint(s[i+1:i+3], 16, 8); err == nil {
				b.WriteByte(byte(n))
				i += 2
				continue
			}
		}
		b.WriteByte(s[i])
	}
	return b.String()
}

// BusOf returns the name of a numbered setting without its number.
func BusOf(key string) string {
	if m := numbering.FindStringSubmatch(key); m != nil {
		return m[1]
	}
	return key
}

// SplitVolume returns storage and name of a volume ID, "" for none, cdrom and paths.
func SplitVolume(volid string) (store, name string) {
	if m := volumeForm.FindStringSubmatch(volid); m != nil && !strings.HasPrefix(volid, "/") {
		return m[1], m[2]
	}
	return "", ""
}

// DriveNames are all slots for disks, in Proxmox's order.
var DriveNames = func() []string {
	var names []string
	for _, b := range []struct {
		bus string
		n   int
	}{{"ide", 4}, {"scsi", 31}, {"virtio", 16}, {"sata", 6}} {
		for i := range b.n {
			names = append(names, b.bus+strconv.Itoa(i))
		}
	}
	return append(names, "efidisk0", "tpmstate0")
}()

// IsDrive reports whether a setting is a drive.
func IsDrive(key string) bool { return slices.Contains(DriveNames, key) }

// FormatSize formats a size in the largest unit that leaves no remainder.
func FormatSize(n int64) string {
	for _, u := range []struct {
		name string
		size int64
	}{{"T", 1 << 40}, {"G", 1 << 30}, {"M", 1 << 20}, {"K", 1 << 10}} {
		if n > 0 && n%u.size == 0 {
			return strconv.FormatInt(n/u.size, 10) + u.name
		}
	}
	return strconv.FormatInt(n, 10)
}

// ParseSize reads "10G", "1.5G" or plain bytes.
func ParseSize(v string) (int64, bool) {
	unit := int64(1)
	if v != "" {
		switch v[len(v)-1] {
		case 'K':
			unit = 1 << 10
		case 'M':
			unit = 1 << 20
		case 'G':
			unit = 1 << 30
		case 'T':
			unit = 1 << 40
		}
	}
	if unit > 1 {
		v = v[:len(v)-1]
	}

	f, err := strconv.ParseFloat(v, 64)
	if err != nil || f < 0 {
		return 0, false
	}
	return int64(f * float64(unit)), true
}

// Without removes a word from a list.
func Without(list []string, opt string) []string {
	return slices.DeleteFunc(list, func(s string) bool { return s == opt })
}
