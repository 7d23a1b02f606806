package archive

import "slices"

const cacheSize = 64 << 20

// cache holds the parts of an archive that were used last. A part is a piece of a file, or a chunk of a Backup Server.
type cache struct {
	size, partSize int
	parts          []part // the one used last is at the end
}

type part struct {
	number int
	data   []byte
}

// find returns a part, or nil. The result is valid until the next call of takeBuffer.
func (c *cache) find(number int) []byte {
	i := slices.IndexFunc(c.parts, func(p part) bool { return p.number == number })
	if i < 0 {
		return nil
	}
	found := c.parts[i]
	c.parts = append(slices.Delete(c.parts, i, i+1), found)
	return found.data
}

// takeBuffer returns a buffer for a new part. If the cache is full, it evicts the part that was used longest ago.
func (c *cache) takeBuffer() []byte {
	if len(c.parts) < c.size/c.partSize {
		return make([]byte, c.partSize)
	}
	oldest := c.parts[0]
	c.parts = slices.Delete(c.parts, 0, 1)
	return oldest.data[:c.partSize]
}

func (c *cache) add(number int, data []byte) {
	c.parts = append(c.parts, part{number, data})
}
