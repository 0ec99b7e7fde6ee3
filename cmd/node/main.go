// Command node is the command jatah under the name that the project began with. Install cmd/jatah instead, because a
// program named node hides Node.js.
package main

import (
	"os"

	"github.com/jatah-io/jatah/server"
)

func main() { os.Exit(server.Main()) }
