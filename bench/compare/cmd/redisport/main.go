// Redisport takes a million counters of the Redis port through a rolling restart and a crash, with real processes.
// Run it inside the module bench/compare.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"

	"github.com/jatah-io/jatah/bench/compare/redisport"
)

func main() {
	keys := flag.Int("keys", 1_000_000, "the `number` of counters")
	flag.Parse()
	if err := run(*keys); err != nil {
		log.Fatal(err)
	}
}

func run(keys int) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	dir, err := os.MkdirTemp("", "jatah-redisport-")
	if err != nil {
		return err
	}
	if err := redisport.Million(ctx, dir, keys, os.Stdout); err != nil {
		return fmt.Errorf("%w; the logs are in %s", err, dir)
	}
	return os.RemoveAll(dir)
}
