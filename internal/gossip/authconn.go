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

// A stream of memberlist starts with a byte for "encrypted" and the length. Version, nonce and
// AES-GCM data follow. The first five bytes are authenticated too.
const (
	encrypted  = 10
	headerSize = 5
	nonceSize  = 12
	// maxStream limits the first message of a stream, in bytes. The states of ten thousand peers
	// are smaller.
	maxStream = 8 << 20
)

// authenticatedConn is an incoming stream. memberlist can read it only after one of our keys has
// decrypted its first message. memberlist 0.7.0 answers a message that it cannot decrypt with an
// error, encrypted with our key. So a stranger would get an answer, and could have any text
// encrypted. Here, a stranger only sees the end of the stream.
type authenticatedConn struct {
	net.Conn
	keys  *memberlist.Keyring
	log   *log.Logger
	first *bytes.Reader // nil before it was read
}

// Read implements net.Conn, for one reading goroutine. It returns io.EOF for a stranger, because
// memberlist does not answer that.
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
		if decrypts(key, message.Bytes()) {
			return message.Bytes(), nil
		}
	}
	return nil, errNoKey
}

// decrypts says whether the key decrypts a message with its header.
func decrypts(key, message []byte) bool {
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
