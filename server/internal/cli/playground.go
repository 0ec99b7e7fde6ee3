package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah/server/internal/config"
	"github.com/jatah-io/jatah/server/internal/playground"
)

const playgroundHelp = `Serves a page on which you move sliders and watch what a rate and a burst do to a demand,
under each algorithm and in MikroTik's burst. The page gives the limit as YAML, Go and a flag.
It needs no node, and loads nothing from the internet.`

func playgroundCommand() *cobra.Command {
	var address string
	cmd := &cobra.Command{
		Use:   "playground",
		Short: "see in a browser what a rate and a burst do",
		Long:  playgroundHelp,
		RunE:  func(cmd *cobra.Command, _ []string) error { return servePlayground(cmd, address) },
	}
	cmd.Flags().StringVar(&address, "http", "127.0.0.1:8070", "the `address` to listen on; port 0 picks a free one")
	return cmd
}

// servePlayground serves until the command is interrupted.
func servePlayground(cmd *cobra.Command, address string) error {
	if _, _, err := net.SplitHostPort(address); err != nil { // Listen would take "" for all interfaces
		return usagef("--http %q: want a host and a port, such as 127.0.0.1:8070", address)
	}
	listener, err := new(net.ListenConfig).Listen(cmd.Context(), "tcp", address)
	if err != nil {
		return fmt.Errorf("playground: %w; choose another address with --http", err)
	}
	srv := &http.Server{Handler: playground.Handler(), ReadTimeout: time.Minute, WriteTimeout: time.Minute}
	defer context.AfterFunc(cmd.Context(), func() { _ = srv.Close() })()
	url := localURL(&config.Config{HTTP: listener.Addr().String()})
	fmt.Fprintf(cmd.OutOrStdout(), "Open %s in a browser. Ctrl-C stops the playground.\n", url)
	if err := srv.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("playground: %w", err)
	}
	return nil
}
