package server

import (
	"bytes"
	"log/slog"
	"slices"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/server/config"
)

// changeSecrets applies new secrets in a reload. Turning encryption on or off needs a restart.
func changeSecrets(node *jatah.Node, log *slog.Logger) part {
	var current [][]byte // nil until the first change
	return func(next config.Config) (func(), error) {
		secrets := next.Node.Secrets
		encrypted := len(secrets) > 0 && next.Node.Bind != ""
		if !encrypted || slices.EqualFunc(current, secrets, bytes.Equal) {
			return func() {}, nil
		}
		return func() {
			if err := node.SetSecrets(secrets...); err != nil {
				log.Error("the secrets were not changed", "error", err)
				return
			}
			current = secrets
		}, nil
	}
}
