package sshkey

import "time"

// FirstSerial returns the lowest serial number that the ssh engine gives to a certificate with this expiry. The first 23 bits are the
// hour, counted from 1970.
func FirstSerial(expires time.Time) uint64 {
	return uint64(min(max(0, expires.Unix()/3600), 1<<23-1)) << (64 - 23)
}
