// Package limitsfile starts an embedded node with the limits of a YAML file, and reloads them as the server does.
package limitsfile

import (
	"context"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/node/convert"
	"github.com/jatah-io/jatah/internal/node/nodeerr"
	"github.com/jatah-io/jatah/server/internal/config"
	"github.com/jatah-io/jatah/server/internal/reload"
)

// Start is like [jatah.Start], but takes the limits from the file at path, so cfg.Limits must be empty. The file has
// the server's format. Settings other than limits and limits_dir are ignored with a warning.
//
// Until the node stops, a change of the files takes effect after about a second, as by [jatah.Node.SetLimits]. Do not
// call SetLimits yourself. An invalid, empty or missing file makes Start fail. Later it changes nothing, and shows in
// the node's log, its metrics and `jatah doctor`.
//
// With cfg.Servers, the file's limits are defaults, which a published limit or a limit of the servers replaces.
func Start(ctx context.Context, cfg jatah.Config, path string) (*jatah.Node, error) {
	if path == "" || len(cfg.Limits) > 0 {
		return nil, nodeerr.Explain(jatah.ErrConfig, "limitsfile.Start needs the path of a file, and an empty Config.Limits")
	}
	sources := config.ReadLimits(path)
	file, err := sources.Config()
	if err != nil {
		return nil, err
	}
	cfg.Limits = convert.All(file.Limits, convert.Limit) // the node needs them before it restores or receives keys
	n, err := jatah.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	file.LogWarnings((*node.Node)(n).Core().Logger)
	reload.New(n, sources, file).Start(context.WithoutCancel(ctx), nil)
	return n, nil
}
