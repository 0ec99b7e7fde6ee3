package ring

import "strings"

// Slots are an alternative mapping from keys to partitions. They need no seed, so clients can compute them, and hash
// tags let a caller place several keys at the same owner.

// Slots is the number of slots.
const Slots = 16384

// SlotPartition returns the partition of a slot. Adjacent slots stay together, so each owner has few slot ranges.
func SlotPartition(slot, partitions int) int { return slot * partitions / Slots }

// Slot returns the slot of a key, as the specification of Redis Cluster defines it.
// If the key has a {tag} that is not empty, only the tag counts.
func Slot(key string) int {
	if open := strings.IndexByte(key, '{'); open >= 0 {
		if n := strings.IndexByte(key[open+1:], '}'); n > 0 {
			key = key[open+1:][:n]
		}
	}
	var crc uint16
	for i := range len(key) {
		crc = crc<<8 ^ crcTable[byte(crc>>8)^key[i]]
	}
	return int(crc % Slots)
}

// crcTable is for CRC-16/XMODEM, whose polynomial is 0x1021.
var crcTable = func() (table [256]uint16) {
	for i := range table {
		crc := uint16(i) << 8
		for range 8 {
			highBit := crc >> 15
			crc = (crc << 1) ^ (highBit * 0x1021)
		}
		table[i] = crc
	}
	return table
}()
