package config

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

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

// chooseSecrets takes cluster.secret or cluster.secret_file, whichever was set in the higher layer.
func (l *loader) chooseSecrets() {
	inline, file := l.at[secretPath], l.at[secretFilePath]
	switch {
	case inline.layer > file.layer:
		l.setSecrets(l.settings.Cluster.Secret)
	case inline.layer < file.layer:
		l.cfg.SecretFile = l.settings.Cluster.SecretFile
	case file.layer != 0:
		l.problem(file, secretFilePath, "%s is given too, at %s: keep one of the two", secretPath, inline)
	}
}

// checkSecrets rejects a cluster port or a server beyond loopback without a secret.
func (l *loader) checkSecrets() {
	hasSecret := len(l.cfg.Node.Secrets()) > 0 || l.cfg.SecretFile != ""
	aboutSecret := func(p Problem) bool { return strings.HasPrefix(p.Field, secretPath) }
	secretInvalid := slices.ContainsFunc(l.problems, aboutSecret)
	if hasSecret || secretInvalid || l.cfg.Node.Insecure {
		return
	}
	if bind := l.cfg.Node.Bind; bind != "" && !isLoopback(bind) {
		l.problem(l.at[bindPath], bindPath, "%s can be reached from the network, where anyone could join: "+
			"set cluster.secret (generate one with: jatah secret new) or cluster.secret_file, "+
			"use 127.0.0.1, or set insecure: true under cluster", bind)
	}
	if slices.ContainsFunc(l.cfg.Node.Servers, func(server string) bool { return !isLoopback(server) }) {
		l.problem(l.at[serversPath], serversPath, "leads beyond loopback, where anyone could pose as a server: "+
			"set cluster.secret or cluster.secret_file as on the servers, or set insecure: true under cluster")
	}
}

// readSecretFile sets the secrets from the content of cluster.secret_file.
func (l *loader) readSecretFile(file credentialFile) {
	path, at := l.cfg.SecretFile, l.at[secretFilePath]
	if file.err != nil {
		remedy := "copy it from another node, or generate the first with: (umask 077; jatah secret new > " + path + ")"
		l.problem(at, secretFilePath, "%v%s", file.err, adviceFor(file.err, remedy))
		return
	}
	var err error
	secrets, err := ParseSecrets(file.data)
	l.setSecrets(secrets)
	if err != nil {
		l.problem(at, secretFilePath, "%s: %v", path, err)
	}
}

func (l *loader) setSecrets(all [][]byte) {
	if len(all) > 0 {
		l.cfg.Node.Secret, l.cfg.Node.ExtraSecrets = all[0], slices.Concat(all[1:])
	}
}
