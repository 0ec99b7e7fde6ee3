package ring

import (
	"fmt"
	"testing"
)

func BenchmarkNew(b *testing.B) {
	for _, n := range []int{3, 20, 100} {
		members := names("node", n)
		b.Run(fmt.Sprintf("members=%d", n), func(b *testing.B) {
			for b.Loop() {
				if _, err := New(Config{}, members); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkNewWithBackups also computes all backups, as a node does for each membership view.
func BenchmarkNewWithBackups(b *testing.B) {
	members := names("node", 300)
	for b.Loop() {
		placeAll(b, members)
	}
}

func BenchmarkHash(b *testing.B) {
	for _, size := range []int{8, 32, 256} {
		key := fmt.Sprintf("%0*d", size, 1)
		b.Run(fmt.Sprintf("key=%d", size), func(b *testing.B) {
			for b.Loop() {
				Hash(1, "api", key)
			}
		})
	}
}
