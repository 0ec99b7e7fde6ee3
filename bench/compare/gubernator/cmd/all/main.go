// Command all is the command of that name in the module bench/compare, with gubernator among the peers. Run it in the
// module bench/compare/gubernator:
//
//	go run ./cmd/all
package main

import "github.com/jatah-io/jatah/bench/compare/internal/all"

func main() { all.Main(adapter{}) }
