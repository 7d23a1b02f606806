package authority

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// seal encrypts a value for the store with a key derived from the fleet's key, so that whoever only reads
// the store learns no key. SECURITY.md says what a writer can do.
func seal(fleet mark.Key, purpose string, plain []byte) ([]byte, error) {
	aead, err := newAEAD(fleet, purpose)
	if err != nil {
		return nil, err
	}
	nonce := make([]byte, aead.NonceSize())
	_, _ = rand.Read(nonce) // does not fail since Go 1.24
	return aead.Seal(nonce, nonce, plain, nil), nil
}

func unseal(fleet mark.Key, purpose string, sealed []byte) ([]byte, error) {
	aead, err := newAEAD(fleet, purpose)
	if err != nil {
		return nil, err
	}
	if len(sealed) < aead.NonceSize() {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s in the store: truncated", purpose)
	}
	plain, err := aead.Open(nil, sealed[:aead.NonceSize()], sealed[aead.NonceSize():], nil)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s in the store: not encrypted with this fleet's key", purpose)
	}
	return plain, nil
}

func newAEAD(fleet mark.Key, purpose string) (cipher.AEAD, error) {
	block, err := aes.NewCipher(fleet.Derive(purpose))
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}
