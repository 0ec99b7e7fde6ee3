package frameworks

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/jatah-io/jatah"
)

// take decides a request for a store. Many services admit a request if their store fails, so a client must not be able
// to cause an error by hanging up, or by its choice of key. Take has its own timeout.
func take(ctx context.Context, l *jatah.Limiter, key string, cost int64) jatah.Decision {
	return l.Take(context.WithoutCancel(ctx), validKey(key), cost)
}

// validKey hashes the keys that other limiters accept and Jatah rejects.
func validKey(key string) string {
	if key == "" || len(key) > jatah.MaxKey {
		return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(key)))
	}
	return key
}
