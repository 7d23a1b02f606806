package archive

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// This is the least of the NBD protocol: the fixed newstyle handshake with the default export, and reads with simple replies.
const (
	nbdMagic        = 0x4e42444d41474943
	nbdOptionMagic  = 0x49484156454f5054
	nbdRequestMagic = 0x25609513
	nbdReplyMagic   = 0x67446698

	nbdFixedNewstyle = 1
	nbdExportName    = 1
)

// nbdClient reads one export. After an error, it must not be used again.
type nbdClient struct {
	conn   net.Conn
	size   int64
	cookie uint64
}

// exchange sends a message unless it is nil, and receives the answer. Both are structs of fixed size.
func (c *nbdClient) exchange(message, answer any) error {
	if message != nil {
		if err := binary.Write(c.conn, binary.BigEndian, message); err != nil {
			return err
		}
	}
	return binary.Read(c.conn, binary.BigEndian, answer)
}

// limit makes the connection fail after accessTimeout, or when ctx ends before stop is called.
func (c *nbdClient) limit(ctx context.Context) (stop func() bool) {
	_ = c.conn.SetDeadline(time.Now().Add(accessTimeout)) // fails only on a closed connection
	return context.AfterFunc(ctx, func() { c.conn.Close() })
}

func (c *nbdClient) shakeHands(ctx context.Context) error {
	defer c.limit(ctx)()

	var greeting struct {
		Magic, OptionMagic uint64
		Flags              uint16
	}
	if err := c.exchange(nil, &greeting); err != nil {
		return err
	}
	if greeting.Magic != nbdMagic || greeting.OptionMagic != nbdOptionMagic {
		return errors.New("the greeting is not that of an NBD server")
	}

	option := struct {
		ClientFlags    uint32
		Magic          uint64
		Option, Length uint32
	}{nbdFixedNewstyle, nbdOptionMagic, nbdExportName, 0}
	var export struct {
		Size int64
		_    [126]byte // flags and padding
	}
	if err := c.exchange(option, &export); err != nil {
		return err
	}
	if export.Size < 0 {
		return errors.New("the export has an invalid size")
	}
	c.size = export.Size
	return nil
}

func (c *nbdClient) read(ctx context.Context, p []byte, offset int64) error {
	defer c.limit(ctx)()

	c.cookie++
	request := struct {
		Magic, Command uint32 // the command 0 reads
		Cookie         uint64
		Offset         int64
		Length         uint32
	}{nbdRequestMagic, 0, c.cookie, offset, uint32(len(p))}
	var reply struct {
		Magic, Error uint32
		Cookie       uint64
	}
	if err := c.exchange(request, &reply); err != nil {
		return err
	}
	if reply.Magic != nbdReplyMagic || reply.Cookie != c.cookie {
		return errors.New("the reply does not match the request")
	}
	if reply.Error != 0 {
		return fmt.Errorf("the read at byte %d has failed with error %d", offset, reply.Error)
	}

	_, err := io.ReadFull(c.conn, p)
	return err
}
