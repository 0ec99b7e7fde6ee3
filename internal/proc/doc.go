// Package proc runs the servers of the demo, the benchmarks and the chaos test, each with a log file.
//
// # Guarantees
//
// [Process.Stop] returns when the process is gone: asked with SIGTERM, killed 15 seconds later.
// On Linux the kernel kills a process when the program that started it ends. There each process also has a group of
// its own, so an interrupt from the terminal reaches only the program, which then stops the process in good order.
//
// # Not guaranteed
//
// That a port which was free is still free when the server binds it: then starting fails, with what the server said.
package proc
