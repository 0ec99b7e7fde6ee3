package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/jatah-io/jatah"
)

// readSecrets reads a file in the format of the server's secret_file: one secret in base64 on each line, and
// comments after #. The first secret encrypts, and all decrypt.
func readSecrets(path string) ([][]byte, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var secrets [][]byte
	for line := range strings.Lines(string(data)) {
		line, _, _ = strings.Cut(line, "#")
		secret, err := base64.StdEncoding.DecodeString(strings.TrimSpace(line))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		if len(secret) > 0 { // The node checks the length.
			secrets = append(secrets, secret)
		}
	}
	if len(secrets) == 0 {
		return nil, fmt.Errorf("%s has no secret; generate one with: jatah secret new", path)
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
