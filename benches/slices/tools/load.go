// The load generator: producers that each have one connection, one partition and one record in flight.
//
// A line of standard input is the number of records in the next slice, and the response is a line of JSON. The
// connections stay open between slices.

package main

import (
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	recordBytes = 1024
	// Values repeat only after this many records, so that a server cannot compress them.
	distinctValues = 4096
	retryBackoff   = 20 * time.Millisecond
	stallTimeout   = time.Minute
)

// A session implements a protocol on one connection. It appends to the connection's output, and calls the producer's
// established, acknowledged and fail.
type session interface {
	receive(data []byte) int
	send(value []byte)
}

var protocols = map[string]func(*producer) session{"flotilla": openProduce, "idle": openIdle, "nats": openNats, "floor": openFloor}

type load struct {
	poller    *poller
	open      func(*producer) session
	producers []*producer
	values    []byte
	// Producers without an established session, and those of them that wait for retryAt.
	connecting int
	failed     []*producer
	retryAt    time.Time
	lastError  error

	// The current slice.
	unsent, unacknowledged, retries int
	started, progressed             time.Time
	latencies                       []time.Duration
}

type producer struct {
	load           *load
	address, topic string
	partition      int
	id, sequence   uint64
	connection     *connection
	session        session
	isEstablished  bool
	// The record in flight, or nil.
	value  []byte
	sentAt time.Time
}

func runLoad(arguments []string) {
	flags := flag.NewFlagSet("load", flag.ExitOnError)
	protocol := flags.String("protocol", "flotilla", "flotilla, nats, floor, or idle for HTTP/2 connections without requests")
	count := flags.Int("producers", 1, "number of producers, which are assigned in turn to the arguments ADDRESS[/TOPIC]")
	flags.Parse(arguments)
	l := &load{open: protocols[*protocol], values: make([]byte, distinctValues*recordBytes), connecting: *count, progressed: time.Now()}
	if l.open == nil || flags.NArg() == 0 || *count < 1 {
		check(errors.New("load needs a known protocol, a producer, and the leader of each partition"))
	}
	rand.Read(l.values)
	l.poller = newPoller(l.startSlice)
	firstID := uint64(time.Now().UnixNano())
	for number := range *count {
		p := &producer{load: l, partition: number % flags.NArg(), id: firstID + uint64(number)}
		p.address, p.topic, _ = strings.Cut(flags.Arg(p.partition), "/")
		l.producers = append(l.producers, p)
		p.connect()
		l.poller.poll(0)
	}
	for l.connecting > 0 {
		l.step()
	}
	fmt.Println("ready")
	for {
		l.step()
	}
}

func (l *load) step() {
	if l.connecting == 0 && l.unacknowledged == 0 {
		l.poller.poll(forever)
		l.progressed = time.Now()
		return
	}
	l.poller.poll(int(retryBackoff.Milliseconds()))
	if len(l.failed) > 0 && time.Now().After(l.retryAt) {
		failed := l.failed
		l.failed = nil
		for _, p := range failed {
			p.connect()
		}
	}
	if time.Since(l.progressed) > stallTimeout {
		check(fmt.Errorf("no progress for %v; last error: %v", stallTimeout, l.lastError))
	}
}

func (l *load) startSlice(line string) {
	records, err := strconv.Atoi(line)
	if err != nil || records < 1 {
		check(fmt.Errorf("%q is not a positive number of records", line))
	}
	l.unsent, l.unacknowledged, l.retries, l.latencies = records, records, 0, l.latencies[:0]
	l.started = time.Now()
	l.progressed = l.started
	for _, p := range l.producers {
		p.sendNext(time.Now())
		if p.isEstablished {
			p.connection.flush()
		}
	}
}

func (l *load) finishSlice() {
	slices.Sort(l.latencies)
	fmt.Printf(`{"seconds": %f, "p50_ms": %f, "retries": %d}`+"\n",
		l.progressed.Sub(l.started).Seconds(), l.latencies[len(l.latencies)/2].Seconds()*1000, l.retries)
}

func (p *producer) connect() {
	c, err := p.load.poller.dial(p.address)
	if err != nil {
		p.retryLater(err)
		return
	}
	p.connection = c
	p.session = p.load.open(p)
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
	p.load.connecting--
	if p.value != nil {
		p.session.send(p.value)
	}
}

func (p *producer) sendNext(now time.Time) {
	l := p.load
	if l.unsent == 0 {
		return
	}
	l.unsent--
	p.value, p.sentAt = l.values[l.unsent%distinctValues*recordBytes:][:recordBytes], now
	if p.isEstablished {
		p.session.send(p.value)
	}
}

func (p *producer) acknowledged() {
	l := p.load
	l.progressed = time.Now()
	l.latencies = append(l.latencies, l.progressed.Sub(p.sentAt))
	p.value = nil
	p.sequence++
	p.sendNext(l.progressed)
	if l.unacknowledged--; l.unacknowledged == 0 {
		l.finishSlice()
	}
}

// fail closes the connection. The record in flight is sent again on a new one.
func (p *producer) fail(err error) {
	if p.connection.fd >= 0 {
		p.connection.close()
		p.retryLater(err)
	}
}

func (p *producer) retryLater(err error) {
	l := p.load
	if p.isEstablished {
		p.isEstablished = false
		l.connecting++
	}
	if len(l.failed) == 0 {
		l.retryAt = time.Now().Add(retryBackoff)
	}
	l.failed, l.lastError = append(l.failed, p), err
	l.retries++
}
