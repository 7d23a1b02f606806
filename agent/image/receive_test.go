package image

import (
	"bytes"
	"testing"
)

func TestHolesReplaceOnlyBlocksOfZeroes(t *testing.T) {
	for _, size := range []int{1, 2, 100} {
		if !isAllZero(make([]byte, size)) {
			t.Errorf("%d zeroes are no hole", size)
		}
		if isAllZero(bytes.Repeat([]byte{0xff}, size)) {
			t.Errorf("%d equal bytes are a hole", size)
		}
		for i := range size {
			block := make([]byte, size)
			block[i] = 1
			if isAllZero(block) {
				t.Errorf("byte %d of %d is lost", i, size)
			}
		}
	}
}
