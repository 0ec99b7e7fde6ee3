package nodeconfig

import (
	"fmt"
	"regexp"
	"strconv"

	"github.com/jatah-io/jatah/core"
)

// memory is a bound for memory, in bytes.
type memory int64

// UnmarshalText implements encoding.TextUnmarshaler.
func (m *memory) UnmarshalText(text []byte) error {
	bytes, ok := parseBytes(string(text))
	if !ok {
		return fmt.Errorf("%.40q is not an amount of memory: write one such as 512MiB or 2GiB", text)
	}
	if bytes < core.MinMemory {
		return fmt.Errorf("%s is too small: write at least %dMiB", text, core.MinMemory>>20)
	}
	*m = memory(bytes)
	return nil
}

// units are the units of Go's GOMEMLIMIT and of Kubernetes, in bytes. A B may follow each.
var units = map[string]float64{
	"": 1, "k": 1e3, "K": 1e3, "M": 1e6, "G": 1e9, "T": 1e12,
	"Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40,
}

var amountOfMemory = regexp.MustCompile(`^([\d.]+(?:e\+?\d+)?) ?([kKMGT]i?)?B?$`)

// parseBytes reads an amount of memory, such as 512MiB, 1.2Gi, 2GB or 536870912. It rounds down to whole bytes.
func parseBytes(s string) (bytes int64, ok bool) {
	match := amountOfMemory.FindStringSubmatch(s)
	if match == nil {
		return 0, false
	}
	count, err := strconv.ParseFloat(match[1], 64)
	unit, known := units[match[2]]
	if err != nil || !known || count*unit >= 1<<62 {
		return 0, false
	}
	return int64(count * unit), true
}
