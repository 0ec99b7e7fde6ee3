package doctor

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// whoListens names the process that has the port, such as "nginx (process 12)". It returns "" if the process is not
// visible, for example because another user owns it.
func whoListens(network, address string) string {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return ""
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return ""
	}
	sockets := socketsOnPort(network, n)
	if len(sockets) == 0 {
		return ""
	}
	files, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, f := range files {
		if to, err := os.Readlink(f); err == nil && sockets[to] {
			pid := strings.Split(f, "/")[2]
			name, _ := os.ReadFile("/proc/" + pid + "/comm")
			return fmt.Sprintf("%s (process %s)", strings.TrimSpace(string(name)), pid)
		}
	}
	return ""
}

// The columns of /proc/net/tcp and its siblings, see proc_net(5).
const (
	localColumn = 1 // the address and the port, in hex
	stateColumn = 3
	inodeColumn = 9

	stateListening = "0A"
)

// socketsOnPort returns the sockets that listen on the port, named as the links in /proc/PID/fd name them.
func socketsOnPort(network string, port uint64) map[string]bool {
	sockets := map[string]bool{}
	suffix := fmt.Sprintf(":%04X", port)
	for _, table := range []string{network, network + "6"} {
		text, _ := os.ReadFile("/proc/self/net/" + table) // a missing table has no sockets
		for line := range strings.Lines(string(text)) {
			columns := strings.Fields(line)
			if len(columns) <= inodeColumn {
				continue
			}
			listens := network == "udp" || columns[stateColumn] == stateListening
			if listens && strings.HasSuffix(columns[localColumn], suffix) {
				sockets["socket:["+columns[inodeColumn]+"]"] = true
			}
		}
	}
	return sockets
}
