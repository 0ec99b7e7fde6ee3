package servers

import (
	"fmt"
	"os"
	"strings"
)

// LoopbackPackets returns how many packets all processes have sent over the loopback interface so far. It needs Linux.
func LoopbackPackets() (int, error) {
	text, err := os.ReadFile("/proc/net/dev")
	if err != nil {
		return 0, fmt.Errorf("servers: counting packets: %w", err)
	}
	_, counters, _ := strings.Cut(string(text), " lo:")
	var bytes, packets int
	if _, err := fmt.Sscan(counters, &bytes, &packets); err != nil {
		return 0, fmt.Errorf("servers: reading the row lo of /proc/net/dev: %w", err)
	}
	return packets, nil
}
