package cli

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah/server/internal/config"
	"github.com/jatah-io/jatah/server/internal/daemon"
)

const serveHelp = `Runs one node. Without cluster settings, the node runs alone.
Flags override variables (JATAH_HTTP, JATAH_CLUSTER_BIND, ...), and variables override the file.
The node reloads its files when they change, and on SIGHUP.`

func serveCommand(envoy daemon.NewEnvoy) *cobra.Command {
	var given settings
	var path, level, format string
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "run a node",
		Long:  serveHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			log, err := newLogger(cmd.ErrOrStderr(), format, level)
			if err != nil {
				return err
			}
			return serve(cmd.Context(), path, given, envoy, log)
		},
	}
	flags := cmd.Flags()
	given.register(flags)
	flags.StringVar(&path, "config", "", "configuration `file`")
	flags.StringVar(&level, "log-level", "info", "lowest `level` to log: debug, info, warn or error")
	flags.StringVar(&format, "log-format", "text", "`format` of the log: text or json")
	completeWith(cmd, "log-level", "debug", "info", "warn", "error")
	completeWith(cmd, "log-format", "text", "json")
	return cmd
}

func serve(ctx context.Context, path string, flags settings, envoy daemon.NewEnvoy, log *slog.Logger) error {
	// Go ends a program that logs to a closed pipe. A node must outlive the collector of its log.
	signal.Ignore(syscall.SIGPIPE)
	// A request to reload must not end a node that is still reading its files.
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	defer signal.Stop(hangup)
	sources := config.Read(path, os.Environ(), flags.given)
	if !sources.Reloadable() {
		signal.Stop(hangup) // there is nothing to reload, so SIGHUP ends the node
	}
	cfg, err := sources.Config()
	if err != nil {
		return err
	}
	if logsKeys := cfg.Node.LogDenials || cfg.Node.LogUsage; logsKeys && !log.Enabled(ctx, slog.LevelInfo) {
		return usagef("log_denials and log_usage write at the level info, which --log-level hides; use --log-level info")
	}
	return daemon.Run(ctx, daemon.Options{
		Sources: sources, Config: cfg, Hangup: hangup, Logger: log, Envoy: envoy,
		Version: fmt.Sprintf("%.64s", version()), // other members accept at most 64 bytes
	})
}

func newLogger(w io.Writer, format, levelName string) (*slog.Logger, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(levelName)); err != nil {
		return nil, usagef("--log-level: %q is not valid: write debug, info, warn or error", levelName)
	}
	options := &slog.HandlerOptions{Level: level}
	switch format {
	case "text":
		return slog.New(slog.NewTextHandler(w, options)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(w, options)), nil
	}
	return nil, usagef("--log-format %q is neither text nor json", format)
}
