package xslices

import (
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestFilterAndWithoutLeaveTheirArgumentUnchanged(t *testing.T) {
	all := []int{1, 2, 3, 4}
	isEven := func(n int) bool { return n%2 == 0 }

	expect.DeepEqual(t, "Filter", Filter(all, isEven), []int{2, 4})
	expect.DeepEqual(t, "Without", Without(all, isEven), []int{1, 3})
	expect.DeepEqual(t, "the argument", all, []int{1, 2, 3, 4})
}
