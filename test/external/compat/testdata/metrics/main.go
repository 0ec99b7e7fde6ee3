// Command metrics prints a line for each metric of a node: its name, and then its labels.
package main

import (
	"context"
	"fmt"
	"log"
	"strings"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/contrib/metrics"
)

func main() {
	node, err := jatah.Start(context.Background(), jatah.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	for _, m := range metrics.Of(node) {
		for prefix, name := range map[string]string{"jatah_": m.Prometheus, "jatah.": m.OTel} {
			if name != "" {
				fmt.Println(prefix+name, strings.Join(m.Labels, " "))
			}
		}
	}
}
