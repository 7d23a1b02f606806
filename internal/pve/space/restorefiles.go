package space

import homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"

// RestoreReserve returns the bytes that a restore of files leaves free on a storage. They must last from one measurement to the next.
func RestoreReserve(s *homelabv1.Storage) int64 {
	const least, most = 2 << 30, 20 << 30
	return min(max(s.GetTotalBytes()/20, least), most)
}
