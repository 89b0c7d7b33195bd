// The floor: a minimal replicated log, whose cost is a lower bound for any server with the same durability.
//
// Each node leads the records of its own clients. In one round, it reads all ready requests, sends them to both peers,
// and appends and syncs them together with what the peers have sent. It responds once a peer has synced them too.
//
// A request is a record of recordBytes, and its response is one byte. Peers acknowledge each record in the same way.

package main

import (
	"flag"
	"fmt"
	"os"
	"syscall"
	"time"
)

type floor struct {
	log *os.File
	// Records of this round: those of clients, and those of peers.
	led, followed []byte
	followers     []*connection
	leaders       []*connection
	// The client of each record that waits for a peer, oldest first.
	waiting []*connection
	// The number of records that a peer has synced, and the number of responses sent.
	committed, responded int
}

func runFloor(arguments []string) {
	flags := flag.NewFlagSet("floor", flag.ExitOnError)
	clientAddress := flags.String("client", "", "address for clients")
	peerAddress := flags.String("peer", "", "address for the other nodes, whose addresses are the arguments")
	path := flags.String("log", "", "file to create")
	flags.Parse(arguments)
	log, err := os.Create(*path)
	die(err)
	f, p := &floor{log: log}, newPoller()
	p.exitWithInput()
	p.listen(*clientAddress, f.acceptClient)
	p.listen(*peerAddress, f.acceptLeader)
	for _, address := range flags.Args() {
		f.connectFollower(p, address)
	}
	fmt.Println("ready")
	for {
		p.poll(forever)
		f.round()
	}
}

func (f *floor) acceptClient(c *connection) {
	c.received = func(data []byte) int {
		if len(data) < recordBytes {
			return 0
		}
		f.led, f.waiting = append(f.led, data[:recordBytes]...), append(f.waiting, c)
		return recordBytes
	}
}

func (f *floor) acceptLeader(c *connection) {
	f.leaders = append(f.leaders, c)
	c.received = func(data []byte) int {
		records := len(data) / recordBytes
		f.followed = append(f.followed, data[:records*recordBytes]...)
		// Flushed after the sync.
		c.output = append(c.output, make([]byte, records)...)
		return records * recordBytes
	}
}

func (f *floor) connectFollower(p *poller, address string) {
	c, err := p.dial(address)
	for deadline := time.Now().Add(stallTimeout); err != nil && time.Now().Before(deadline); c, err = p.dial(address) {
		time.Sleep(retryBackoff)
	}
	die(err)
	f.followers = append(f.followers, c)
	synced := 0
	c.received = func(data []byte) int {
		synced += len(data)
		f.committed = max(f.committed, synced)
		return len(data)
	}
}

func (f *floor) round() {
	for _, c := range f.followers {
		c.output = append(c.output, f.led...)
		c.flush()
	}
	if records := append(f.followed, f.led...); len(records) > 0 {
		f.appendAndSync(records)
		f.led, f.followed = f.led[:0], records[:0]
	}
	for _, c := range f.leaders {
		c.flush()
	}
	count := f.committed - f.responded
	for _, c := range f.waiting[:count] {
		c.output = append(c.output, 0)
		c.flush()
	}
	f.waiting, f.responded = append(f.waiting[:0], f.waiting[count:]...), f.committed
}

func (f *floor) appendAndSync(records []byte) {
	if n, errno := transfer(syscall.SYS_WRITE, int(f.log.Fd()), records); n != len(records) {
		die(fmt.Errorf("wrote %d of %d bytes to the log: %w", n, len(records), errno))
	}
	if _, _, errno := syscall.RawSyscall(syscall.SYS_FDATASYNC, f.log.Fd(), 0, 0); errno != 0 {
		die(errno)
	}
}

// floorSession is the client's side.
type floorSession struct{ producer *producer }

func openFloor(p *producer) session {
	p.session = floorSession{p}
	p.established()
	return p.session
}

func (s floorSession) send(value []byte) {
	s.producer.connection.output = append(s.producer.connection.output, value...)
}

func (s floorSession) receive([]byte) int {
	s.producer.acknowledged()
	return 1
}
