// The load generator, the floor and the delaying proxy of benches/speed.
//
// Each is one thread around epoll, so that it can share a core with the measured nodes. Each prints a line when it is
// ready, and exits when its standard input is closed.
package main

import (
	"fmt"
	"os"
)

func main() {
	commands := map[string]func([]string){"load": runLoad, "floor": runFloor, "proxy": runProxy}
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		check(fmt.Errorf("usage: speed-tools load|floor|proxy [-help]"))
	}
	commands[os.Args[1]](os.Args[2:])
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "speed-tools:", err)
		os.Exit(1)
	}
}
