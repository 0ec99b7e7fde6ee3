// Command instance is one instance of a service with a rate limiter. The suites of package distributed start many.
package main

import (
	"log"
	"os"

	"github.com/jatah-io/jatah/bench/compare/distributed"
)

func main() { log.Fatal(distributed.RunInstance(os.Args[len(os.Args)-1])) }
