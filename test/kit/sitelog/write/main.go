// Command write prints the access log of package sitelog.
package main

import (
	"flag"
	"log"
	"os"

	"github.com/jatah-io/jatah/internal/testkit/sitelog"
)

func main() {
	var o sitelog.Options
	flag.Uint64Var(&o.Seed, "seed", 0, "the seed of the random numbers")
	flag.IntVar(&o.People, "people", 1000, "the number of people at home")
	flag.IntVar(&o.Lines, "lines", 0, "the number of lines (default: one whole day)")
	flag.StringVar((*string)(&o.Format), "format", "combined", "combined, caddy or traefik")
	flag.Parse()
	if _, err := sitelog.Write(os.Stdout, o); err != nil {
		log.Fatal(err)
	}
}
