package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/server/config"
)

// readSecrets reads a file in the format of the server's secret_file. The first secret encrypts, and all decrypt.
func readSecrets(path string) ([][]byte, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	secrets, err := config.ParseSecrets(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return secrets, nil
}

// followSecrets applies the file every few seconds until ctx ends, so that the node takes part in a rotation.
func followSecrets(ctx context.Context, node *jatah.Node, path string) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(2 * time.Second):
		}
		secrets, err := readSecrets(path)
		if err == nil {
			err = node.SetSecrets(secrets...) // This does nothing if they are the same.
		}
		if err != nil {
			slog.Error("the secrets were not changed", "error", err)
		}
	}
}
