package ring_test

import (
	"fmt"
	"slices"

	"github.com/jatah-io/jatah/ring"
)

// When the owner of a key leaves, its backup becomes the owner.
func Example() {
	three, _ := ring.New(ring.Config{}, []string{"a", "b", "c"})
	partition := int(ring.Hash(0, "api", "alice") % ring.DefaultPartitions)
	owner, _ := three.Owner(partition)
	backup, _ := three.Backup(partition)

	two, _ := ring.New(ring.Config{}, slices.DeleteFunc(three.Members(), func(m string) bool { return m == owner }))
	next, _ := two.Owner(partition)
	fmt.Println(next == backup)
	// Output: true
}
