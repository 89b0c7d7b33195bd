// An event loop over nonblocking loopback sockets. Raw system calls bypass Go's scheduler, whose handoffs would cost
// more than the calls themselves.

package main

import (
	"fmt"
	"net/netip"
	"os"
	"syscall"
	"unsafe"
)

const forever = -1

type poller struct {
	fd       int
	handlers map[int32]func(events uint32)
	events   [1024]syscall.EpollEvent
	buffer   [256 << 10]byte
}

func newPoller() *poller {
	fd, err := syscall.EpollCreate1(0)
	die(err)
	return &poller{fd: fd, handlers: map[int32]func(uint32){}}
}

// exitWithInput ends the process when its standard input is closed.
func (p *poller) exitWithInput() { p.add(syscall.Stdin, func(uint32) { os.Exit(0) }) }

func (p *poller) add(fd int, handler func(events uint32)) {
	p.handlers[int32(fd)] = handler
	p.control(syscall.EPOLL_CTL_ADD, fd, syscall.EPOLLIN)
}

func (p *poller) control(operation, fd int, events uint32) {
	die(syscall.EpollCtl(p.fd, operation, fd, &syscall.EpollEvent{Events: events, Fd: int32(fd)}))
}

// poll waits for events and handles all of them.
func (p *poller) poll(timeoutMs int) {
	n, _, errno := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, uintptr(p.fd), uintptr(unsafe.Pointer(&p.events[0])),
		uintptr(len(p.events)), uintptr(timeoutMs), 0, 0)
	if errno != 0 {
		return
	}
	for _, event := range p.events[:n] {
		if handler := p.handlers[event.Fd]; handler != nil {
			handler(event.Events)
		}
	}
}

func (p *poller) listen(address string, accepted func(*connection)) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK, 0)
	die(err)
	die(syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	die(syscall.Bind(fd, loopback(address)))
	die(syscall.Listen(fd, 4096))
	p.add(fd, func(uint32) {
		socket, _, err := syscall.Accept(fd)
		if err == nil {
			accepted(p.adopt(socket))
		} else if err != syscall.EAGAIN {
			die(err)
		}
	})
}

// dial blocks, which on loopback takes no time unless the listener's backlog is full.
func (p *poller) dial(address string) (*connection, error) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	die(err)
	if err := syscall.Connect(fd, loopback(address)); err != nil {
		syscall.Close(fd)
		return nil, fmt.Errorf("connect to %s: %w", address, err)
	}
	return p.adopt(fd), nil
}

func (p *poller) adopt(fd int) *connection {
	die(syscall.SetNonblock(fd, true))
	die(syscall.SetsockoptInt(fd, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1))
	c := &connection{poller: p, fd: fd, interest: syscall.EPOLLIN, closed: func() {}, drained: func() {}}
	p.add(fd, c.handle)
	return c
}

type connection struct {
	// received returns how many bytes it has consumed. The others are passed again, followed by new ones.
	received func(data []byte) int
	// closed is called when the other side has closed the connection, and drained when output has been sent completely.
	closed, drained func()
	// Bytes for the next flush.
	output []byte

	poller   *poller
	fd       int // -1 once closed
	input    []byte
	interest uint32
	paused   bool
}

func (c *connection) handle(events uint32) {
	if events&syscall.EPOLLOUT != 0 {
		c.flush()
	}
	if events&^syscall.EPOLLOUT == 0 || c.fd < 0 {
		return
	}
	n, errno := transfer(syscall.SYS_READ, c.fd, c.poller.buffer[:])
	if errno == syscall.EAGAIN {
		return
	}
	if n <= 0 {
		c.close()
		c.closed()
		return
	}
	data := c.poller.buffer[:n]
	if len(c.input) > 0 {
		c.input = append(c.input, data...)
		data = c.input
	}
	c.input = append(c.input[:0], data[c.received(data):]...)
}

// flush sends as much output as the socket accepts, and the rest when it becomes writable.
func (c *connection) flush() {
	if c.fd < 0 {
		c.output = nil
	}
	if len(c.output) == 0 {
		return
	}
	n, errno := transfer(syscall.SYS_WRITE, c.fd, c.output)
	if errno != 0 && errno != syscall.EAGAIN {
		n = len(c.output) // The next read reports the failure.
	}
	c.output = append(c.output[:0], c.output[max(n, 0):]...)
	c.updateInterest()
	if len(c.output) == 0 {
		c.drained()
	}
}

// pause stops or resumes reading.
func (c *connection) pause(paused bool) {
	c.paused = paused
	c.updateInterest()
}

func (c *connection) updateInterest() {
	var interest uint32
	if !c.paused {
		interest |= syscall.EPOLLIN
	}
	if len(c.output) > 0 {
		interest |= syscall.EPOLLOUT
	}
	if interest != c.interest && c.fd >= 0 {
		c.interest = interest
		c.poller.control(syscall.EPOLL_CTL_MOD, c.fd, interest)
	}
}

func (c *connection) close() {
	if c.fd >= 0 {
		delete(c.poller.handlers, int32(c.fd))
		syscall.Close(c.fd)
		c.fd = -1
	}
}

// transfer calls read or write, and returns -1 with an error.
func transfer(call uintptr, fd int, data []byte) (int, syscall.Errno) {
	n, _, errno := syscall.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(&data[0])), uintptr(len(data)))
	return int(n), errno
}

func loopback(address string) syscall.Sockaddr {
	parsed, err := netip.ParseAddrPort(address)
	if err != nil || !parsed.Addr().Is4() || !parsed.Addr().IsLoopback() {
		die(fmt.Errorf("%q is not an IPv4 loopback address with a port", address))
	}
	return &syscall.SockaddrInet4{Addr: parsed.Addr().As4(), Port: int(parsed.Port())}
}
