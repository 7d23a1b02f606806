package backup

import (
	"encoding/base32"
	"strings"

	"filippo.io/age"

	"github.com/homeiac/homelab/internal/pve/mark"
)

// keyPurpose is the label from which the identity is derived. With another label, no earlier backup opens.
const keyPurpose = "backup identity"

// AgeIdentity returns the age identity of a fleet. age accepts a given secret only as Bech32 text.
func AgeIdentity(key mark.Key) (*age.X25519Identity, error) {
	return age.ParseX25519Identity(strings.ToUpper(encodeBech32("age-secret-key-", key.Derive(keyPurpose))))
}

// encodeBech32 encodes data as BIP 173 defines it.
func encodeBech32(prefix string, data []byte) string {
	const alphabet = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"
	text := base32.NewEncoding(alphabet).WithPadding(base32.NoPadding).EncodeToString(data)

	sum := 1
	add := func(group int) {
		top := sum >> 25
		sum = sum&0x1ffffff<<5 ^ group
		for i, generator := range []int{0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3} {
			sum ^= generator * (top >> i & 1)
		}
	}

	for _, c := range prefix {
		add(int(c >> 5))
	}
	add(0)
	for _, c := range prefix {
		add(int(c & 31))
	}
	for _, c := range text {
		add(strings.IndexRune(alphabet, c))
	}
	for range 6 {
		add(0)
	}

	for shift := 25; shift >= 0; shift -= 5 {
		text += string(alphabet[(sum^1)>>shift&31])
	}
	return prefix + "1" + text
}
