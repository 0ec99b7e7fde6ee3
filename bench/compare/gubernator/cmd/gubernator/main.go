// Command gubernator runs one gubernator process with a fixed list of members. The original program names each member
// after its host, so it cannot form a cluster on one machine. The GUBER_ variables work as in the original.
//
//	gubernator -peers 127.0.0.1:1051,127.0.0.1:1052
//
// The suites build and start it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/gubernator-io/gubernator/v2"
	"github.com/sirupsen/logrus"
)

func main() {
	peers := flag.String("peers", "", "gRPC `addresses` of all processes, with commas between")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, *peers)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "gubernator:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, peers string) error {
	if peers == "" {
		return errors.New("name the members of the cluster, this process too, with -peers")
	}
	conf, err := gubernator.SetupDaemonConfig(logrus.StandardLogger(), nil)
	if err != nil {
		return err
	}
	conf.PeerDiscoveryType = "none"
	daemon, err := gubernator.SpawnDaemon(ctx, conf)
	if err != nil {
		return err
	}
	defer daemon.Close()
	var members []gubernator.PeerInfo
	for addr := range strings.SplitSeq(peers, ",") {
		members = append(members, gubernator.PeerInfo{GRPCAddress: addr})
	}
	daemon.SetPeers(members)
	<-ctx.Done()
	return nil
}
