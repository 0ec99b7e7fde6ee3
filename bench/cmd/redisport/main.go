// Redisport makes two short trials of the Redis port, with real processes. Run it inside the module bench.
//
//	redisport rates               both modes beside Redis and Redis Cluster
//	redisport [-keys N] million   a million counters through a rolling restart and a crash
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"

	"github.com/jatah-io/jatah/bench/redisport"
	"github.com/jatah-io/jatah/bench/report"
)

func main() {
	keys := flag.Int("keys", 1_000_000, "the `number` of counters of the trial million")
	flag.Parse()
	if err := run(flag.Args(), *keys); err != nil {
		log.Fatal(err)
	}
}

func run(args []string, keys int) error {
	command := strings.Join(args, " ")
	if command != "rates" && command != "million" {
		return errors.New("write rates or million, after the flags")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	dir, err := os.MkdirTemp("", "jatah-redisport-")
	if err != nil {
		return err
	}
	if args[0] == "rates" {
		err = redisport.Rates(ctx, report.Options{Dir: dir, Rounds: 2, Log: log.Printf}, show)
	} else {
		err = redisport.Million(ctx, dir, keys, os.Stdout)
	}
	if err != nil {
		return fmt.Errorf("%w; the logs are in %s", err, dir)
	}
	return os.RemoveAll(dir)
}

func show(s report.Sample) {
	fmt.Printf("%-28s pipeline %2.0f %10.1f %s\n", s.Peer, s.Params["pipeline"], s.Values[0], s.Unit)
}
