//go:build !unix

package measure

import "time"

// CPU returns 0, because only Unix is supported.
func CPU() time.Duration { return 0 }
