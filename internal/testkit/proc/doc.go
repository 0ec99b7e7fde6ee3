// Package proc runs the servers of the demo, the benchmarks and the chaos test, each with a log file.
//
// # Guarantees
//
// [Process.Stop] sends SIGTERM, kills the process after 15 seconds, and returns when the process is gone. On Linux the
// kernel kills a process when its parent program ends. Each process also has its own group there. So Ctrl-C reaches
// only the parent, which then stops the process in good order.
//
// # Not guaranteed
//
// Another program may take a free port before the server binds it. Start then fails with the server's output.
package proc
