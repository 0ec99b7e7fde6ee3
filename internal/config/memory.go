package config

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"

	"github.com/jatah-io/jatah"
)

func setMaxKeys(c *Config, v []string) error {
	n, err := parseWhole(v[0], 1)
	if err == nil && n > math.MaxInt32 {
		err = fmt.Errorf("%d keys are more than a node can have", n)
	}
	c.Node.MaxKeys = int(n)
	return err
}

func setMaxMemory(c *Config, v []string) error {
	n, err := parseBytes(v[0])
	if err == nil && n < jatah.MinMemory {
		err = fmt.Errorf("%s is too little: write at least %dMiB", v[0], jatah.MinMemory>>20)
	}
	c.Node.MaxMemory = n
	return err
}

func setOverflow(c *Config, v []string) error {
	if !slices.Contains([]string{"deny", "allow", "shared"}, v[0]) {
		return fmt.Errorf("%q is not valid: write deny, allow or shared", v[0])
	}
	c.Node.Overflow = v[0]
	return nil
}

// units are the units of Go's GOMEMLIMIT and of Kubernetes, in bytes. A B may follow each.
var units = map[string]float64{
	"": 1, "k": 1e3, "K": 1e3, "M": 1e6, "G": 1e9, "T": 1e12,
	"Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40,
}

var amountOfMemory = regexp.MustCompile(`^([\d.]+(?:e\+?\d+)?) ?([kKMGT]i?)?B?$`)

// parseBytes reads an amount of memory, such as 512MiB, 1.2Gi, 2GB or 536870912. It rounds down to whole bytes.
func parseBytes(s string) (int64, error) {
	if m := amountOfMemory.FindStringSubmatch(s); m != nil && units[m[2]] != 0 {
		n, err := strconv.ParseFloat(m[1], 64)
		if n *= units[m[2]]; err == nil && n < 1<<62 {
			return int64(n), nil
		}
	}
	return 0, fmt.Errorf("%.40q is not an amount of memory: write one such as 512MiB or 2GiB", s)
}
