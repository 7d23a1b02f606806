//go:build kubernetes

package main

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"

	"golang.org/x/crypto/scrypt"
)

// newPasswordHash returns what k3s stores of a Node's password.
func newPasswordHash(password string) string {
	salt := make([]byte, 8)
	_, _ = rand.Read(salt) // it never fails
	return passwordHash(password, salt)
}

// passwordHash returns $VERSION:SALT:N:r:p:KEY, where N is the exponent of scrypt's cost.
func passwordHash(password string, salt []byte) string {
	key, _ := scrypt.Key([]byte(password), salt, 1<<15, 8, 1, 64) // only wrong parameters fail
	return fmt.Sprintf("$1:%x:15:8:1:%s", salt, base64.RawStdEncoding.EncodeToString(key))
}

func passwordMatches(password, stored string) bool {
	digits, _, _ := strings.Cut(strings.TrimPrefix(stored, "$1:"), ":")
	salt, err := hex.DecodeString(digits)
	return err == nil && stored == passwordHash(password, salt)
}
