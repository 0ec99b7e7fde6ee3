package nodeconfig

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"github.com/jatah-io/jatah/cluster"
)

// keyring holds secrets. The first encrypts, and all decrypt.
type keyring [][]byte

// UnmarshalList implements decode.ListUnmarshaler. It skips empty texts, which templates write for no secret.
func (k *keyring) UnmarshalList(texts []string) error {
	*k = nil
	for i, text := range texts {
		if text == "" {
			continue
		}
		if err := k.add(text); err != nil {
			return fmt.Errorf("secret %d %w", i+1, err)
		}
	}
	return nil
}

// ParseSecrets reads a secret file, which has one secret in base64 on each line. It skips empty lines and # comments.
// An error names the line, but never shows its content.
func ParseSecrets(data []byte) ([][]byte, error) {
	var secrets keyring
	line := 0
	for text := range bytes.Lines(data) {
		line++
		text, _, _ = bytes.Cut(text, []byte("#"))
		text = bytes.TrimSpace(text)
		if len(text) == 0 {
			continue
		}
		if err := secrets.add(string(text)); err != nil {
			return nil, fmt.Errorf("line %d %w", line, err)
		}
	}
	if len(secrets) == 0 {
		return nil, errors.New("has no secret in it: write one on a line of its own (generate one with: " +
			"jatah secret new)")
	}
	return secrets, nil
}

func (k *keyring) add(text string) error {
	secret, err := decodeSecret(text)
	switch {
	case err != nil:
		return err
	case slices.ContainsFunc(*k, func(o []byte) bool { return bytes.Equal(o, secret) }):
		return errors.New("repeats an earlier secret: keep one of them")
	case len(*k) == cluster.MaxSecrets:
		return fmt.Errorf("exceeds the maximum of %d secrets", cluster.MaxSecrets)
	}
	*k = append(*k, secret)
	return nil
}

func decodeSecret(s string) ([]byte, error) {
	secret, err := base64.StdEncoding.DecodeString(s)
	// The value itself must not reach a log through the message.
	const want = "16, 24 or 32 bytes in base64 (generate one with: jatah secret new)"
	if err != nil {
		return nil, errors.New("is not base64: it must be " + want)
	}
	switch len(secret) {
	case 16, 24, 32:
		return secret, nil
	}
	return nil, fmt.Errorf("has %d bytes: it must be %s", len(secret), want)
}
