// Unbatched producers in one event loop. Each has one connection, one partition and one record in flight.
//
// A client library's goroutines would cost about as much per record as Flotilla or NATS do, and limit the rate.

package main

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	retryBackoff = 20 * time.Millisecond
	// Between slices, the loop only responds to pings.
	idleInterval = 200 * time.Millisecond
)

// A session implements a protocol on one connection. It appends to the connection's output, and calls the producer's
// established, acknowledged and fail.
type session interface {
	receive(data []byte) int
	send(value []byte)
}

var protocols = map[string]func(*producer) session{"flotilla": openProduce, "nats": openNats, "floor": openFloor}

type loop struct {
	// Held during a slice.
	mu        sync.Mutex
	poller    *poller
	open      func(*producer) session
	producers []*producer
	records   *ledger
	// Producers without an established session, and those of them that wait for retryAt.
	connecting int
	failed     []*producer
	retryAt    time.Time
	lastError  error

	slice    *slice
	inFlight int
}

type producer struct {
	loop          *loop
	address       string
	partition     int
	id, sequence  uint64
	connection    *connection
	session       session
	isEstablished bool
	// The record in flight, or empty.
	value  []byte
	sentAt time.Time
}

// openLoop assigns the producers in turn to the partitions in -leaders.
func openLoop(records *ledger) func(*slice) {
	l := &loop{poller: newPoller(), open: protocols[*driverName], records: records, connecting: *producers, slice: newSlice(0, 0)}
	if *mode == "idle" {
		l.open = openIdle
	} else if l.open == nil {
		die(fmt.Errorf("the event loop does not support the driver %s", *driverName))
	}
	targets, firstID := strings.Split(*leaders, ","), uint64(time.Now().UnixNano())
	for number := range *producers {
		text, address, _ := strings.Cut(targets[number%len(targets)], "=")
		partition, err := strconv.Atoi(text)
		die(err)
		p := &producer{loop: l, address: address, partition: partition, id: firstID + uint64(number)}
		l.producers = append(l.producers, p)
		p.connect()
		l.poller.poll(0)
	}
	for l.connecting > 0 {
		l.step()
	}
	go func() {
		for range time.Tick(idleInterval) {
			l.mu.Lock()
			l.poller.poll(0)
			l.mu.Unlock()
		}
	}()
	return l.run
}

func (l *loop) run(s *slice) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.slice = s
	for _, p := range l.producers {
		p.sendNext(time.Now())
		if p.isEstablished {
			p.connection.flush()
		}
	}
	for l.inFlight > 0 {
		l.step()
	}
}

func (l *loop) step() {
	l.poller.poll(int(retryBackoff.Milliseconds()))
	if len(l.failed) > 0 && time.Now().After(l.retryAt) {
		failed := l.failed
		l.failed = nil
		for _, p := range failed {
			p.connect()
		}
	}
	if time.Since(l.slice.progressed) > stallTimeout {
		die(fmt.Errorf("no progress for %v; last error: %v", stallTimeout, l.lastError))
	}
}

func (p *producer) connect() {
	c, err := p.loop.poller.dial(p.address)
	if err != nil {
		p.retryLater(err)
		return
	}
	p.connection = c
	p.session = p.loop.open(p)
	c.closed = func() { p.retryLater(fmt.Errorf("%s closed the connection", p.address)) }
	c.received = func(data []byte) int {
		consumed := p.session.receive(data)
		c.flush()
		return consumed
	}
	c.flush()
}

func (p *producer) established() {
	if p.isEstablished {
		return
	}
	p.isEstablished = true
	p.loop.connecting--
	if len(p.value) > 0 {
		p.session.send(p.value)
	}
}

func (p *producer) sendNext(now time.Time) {
	if !p.loop.slice.claim(now) {
		return
	}
	p.loop.inFlight++
	p.value, p.sentAt = p.loop.records.next(p.value), now
	if p.isEstablished {
		p.session.send(p.value)
	}
}

func (p *producer) acknowledged() {
	p.loop.inFlight--
	p.value = p.value[:0]
	p.sequence++
	p.sendNext(p.loop.slice.complete(p.sentAt))
}

// fail closes the connection. The record in flight is sent again on a new one.
func (p *producer) fail(err error) {
	if p.connection.fd >= 0 {
		p.connection.close()
		p.retryLater(err)
	}
}

func (p *producer) retryLater(err error) {
	l := p.loop
	if p.isEstablished {
		p.isEstablished = false
		l.connecting++
	}
	if len(l.failed) == 0 {
		l.retryAt = time.Now().Add(retryBackoff)
	}
	l.failed, l.lastError = append(l.failed, p), err
	l.slice.retries++
}
