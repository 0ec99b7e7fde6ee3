package main

import (
	"context"
	"log/slog"
	"time"

	"github.com/jatah-io/jatah"
)

// followSecrets applies the secret file every few seconds until ctx ends, so that the node takes part in a rotation.
func followSecrets(ctx context.Context, node *jatah.Node) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(2 * time.Second):
		}
		cfg, err := jatah.ConfigFromEnv() // This reads the file again.
		if err == nil && cfg.Secret != nil {
			secrets := append([][]byte{cfg.Secret}, cfg.ExtraSecrets...)
			err = node.SetSecrets(secrets...) // This does nothing if they are the same.
		}
		if err != nil {
			slog.Error("the secrets were not changed", "error", err)
		}
	}
}
