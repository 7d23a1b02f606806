package gossip

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"io"
	"log"
	"net"

	"github.com/hashicorp/memberlist"
)

// A memberlist stream starts with a five-byte header: the message type "encrypted" and the length.
// Version, nonce and AES-GCM data follow. The header is authenticated too.
const (
	encrypted  = 10
	headerSize = 5
	nonceSize  = 12
	// maxStream limits the first message of a stream, in bytes. The state of ten thousand peers
	// fits.
	maxStream = 8 << 20
)

// authenticatedConn is an incoming stream that memberlist can read only after one of our keys has
// decrypted the first message. memberlist 0.7.0 answers an undecryptable message with an error that
// is encrypted with our key, so an unauthenticated client could have any text encrypted. With this
// wrapper, such a client only sees the stream close.
type authenticatedConn struct {
	net.Conn
	keys  *memberlist.Keyring
	log   *log.Logger
	first *bytes.Reader // the first message; nil until it is read
}

// Read implements net.Conn for a single reading goroutine. It returns io.EOF for an unauthenticated
// client, because memberlist sends no reply to that error.
func (v *authenticatedConn) Read(b []byte) (int, error) {
	if v.first == nil {
		message, err := v.receive()
		v.first = bytes.NewReader(message)
		if err != nil {
			v.log.Printf("[ERR] memberlist: Decrypt failed: %s from %s", err, v.RemoteAddr())
			_ = v.Close()
			return 0, io.EOF
		}
	}
	if v.first.Len() > 0 {
		return v.first.Read(b)
	}
	return v.Conn.Read(b)
}

var errNoKey = errors.New("no gossip key decrypts the message")

func (v *authenticatedConn) receive() ([]byte, error) {
	header := make([]byte, headerSize)
	if _, err := io.ReadFull(v.Conn, header); err != nil {
		return nil, errNoKey
	}
	length := binary.BigEndian.Uint32(header[1:])
	if header[0] != encrypted || length > maxStream {
		return nil, errNoKey
	}

	message := bytes.NewBuffer(header)
	if _, err := io.CopyN(message, v.Conn, int64(length)); err != nil {
		return nil, errNoKey
	}

	for _, key := range v.keys.GetKeys() {
		if canDecrypt(key, message.Bytes()) {
			return message.Bytes(), nil
		}
	}
	return nil, errNoKey
}

// canDecrypt reports whether key decrypts the message, which includes its header.
func canDecrypt(key, message []byte) bool {
	body := message[headerSize:]
	if len(body) < 1+nonceSize {
		return false
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return false
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		return false
	}
	_, err = gcm.Open(nil, body[1:1+nonceSize], body[1+nonceSize:], message[:headerSize])
	return err == nil
}
