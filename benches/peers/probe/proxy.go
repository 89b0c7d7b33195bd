// A TCP proxy that adds a round-trip time without limiting the bandwidth.

package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"
	"unsafe"
)

const (
	// Bytes per direction that are delayed or unsent before the proxy stops reading, like a TCP window.
	proxyWindow    = 16 << 20
	clockMonotonic = 1
	// A delay lasts this long. One per segment would grow with the traffic, because segments stay in order.
	jitterInterval = 20 * time.Millisecond
)

type proxy struct {
	// In one direction.
	delay, jitter time.Duration
	// A timerfd, because the timeout of epoll has a resolution of a millisecond.
	timer int
	// Ordered by due time.
	queue []segment
	spare [][]byte
}

type segment struct {
	due       time.Time
	direction *direction
	// Empty at the end of the stream.
	data []byte
}

type direction struct {
	from, to     *connection
	delayedBytes int
	ended        bool
	delay        time.Duration
	// When the delay was chosen, and when the last segment is due.
	chosen, due time.Time
}

func runProxy(arguments []string) {
	flags := flag.NewFlagSet("proxy", flag.ExitOnError)
	roundTrip := flags.Duration("round-trip", 0, "time added to each of the arguments LISTEN=TARGET")
	jitter := flags.Duration("jitter", 0, "the round-trip time varies by up to this much in both directions")
	flags.Parse(arguments)
	timer, _, errno := syscall.RawSyscall(syscall.SYS_TIMERFD_CREATE, clockMonotonic, syscall.O_NONBLOCK, 0)
	if errno != 0 {
		die(errno)
	}
	x, p := &proxy{delay: *roundTrip / 2, jitter: *jitter / 2, timer: int(timer)}, newPoller()
	p.exitWithInput()
	p.add(x.timer, func(uint32) { transfer(syscall.SYS_READ, x.timer, p.buffer[:8]) })
	for _, route := range flags.Args() {
		listen, target, _ := strings.Cut(route, "=")
		p.listen(listen, func(client *connection) {
			server, err := p.dial(target)
			if err != nil {
				client.close()
				return
			}
			x.forward(client, server)
			x.forward(server, client)
		})
	}
	fmt.Println("ready")
	for {
		p.poll(forever)
		x.deliverDue()
	}
}

func (x *proxy) forward(from, to *connection) {
	d := &direction{from: from, to: to}
	from.received = func(data []byte) int {
		var buffer []byte
		if last := len(x.spare) - 1; last >= 0 {
			buffer, x.spare = x.spare[last], x.spare[:last]
		}
		x.schedule(d, append(buffer, data...))
		d.delayedBytes += len(data)
		d.update()
		return len(data)
	}
	from.closed = func() { x.schedule(d, nil) }
	to.drained = d.update
}

func (x *proxy) schedule(d *direction, data []byte) {
	now := time.Now()
	if now.Sub(d.chosen) > jitterInterval {
		d.chosen, d.delay = now, x.delay-x.jitter+rand.N(2*x.jitter+1)
	}
	if due := now.Add(d.delay); due.After(d.due) {
		d.due = due
	}
	place := len(x.queue)
	for place > 0 && x.queue[place-1].due.After(d.due) {
		place--
	}
	x.queue = slices.Insert(x.queue, place, segment{d.due, d, data})
}

func (x *proxy) deliverDue() {
	for len(x.queue) > 0 {
		next := x.queue[0]
		if wait := time.Until(next.due); wait > 0 {
			setting := [2]syscall.Timespec{1: syscall.NsecToTimespec(int64(wait))}
			syscall.RawSyscall6(syscall.SYS_TIMERFD_SETTIME, uintptr(x.timer), 0, uintptr(unsafe.Pointer(&setting)), 0, 0, 0)
			return
		}
		x.queue = x.queue[1:]
		d := next.direction
		d.delayedBytes -= len(next.data)
		d.ended = len(next.data) == 0
		d.to.output = append(d.to.output, next.data...)
		d.to.flush()
		d.update()
		x.spare = append(x.spare, next.data[:0])
	}
}

func (d *direction) update() {
	d.from.pause(d.delayedBytes+len(d.to.output) >= proxyWindow)
	if d.ended && len(d.to.output) == 0 {
		d.to.close()
	}
}
