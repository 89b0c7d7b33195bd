// Work queues, in which a record is complete when a worker has processed it.

package main

import (
	"fmt"
	"sync"
	"time"
)

// A Queue delivers each record to one worker at a time, until one has acknowledged it.
type Queue interface {
	// Work starts a worker of a route's queue, with its own connection. It calls delivered when the worker has a record, and
	// done when the server has confirmed its acknowledgement or, if the protocol has no confirmation, once that is sent.
	Work(route string, delivered, done func(value []byte)) error
}

// pendingJobs has the callback of each job until the event that -until names.
type pendingJobs struct {
	verified *audit
	// By record number. Protected by the audit's lock.
	waiting map[uint64]func(error)
}

// queueProducer leaves the completion of its records to the workers.
type queueProducer struct {
	Producer
	*pendingJobs
}

func startWorkers(queue Queue, verified *audit) *pendingJobs {
	p := &pendingJobs{verified, map[uint64]func(error){}}
	p.start(queue)
	return p
}

func (p *pendingJobs) start(queue Queue) {
	delivered, done := func([]byte) {}, p.complete
	if *until == "delivery" {
		delivered, done = done, delivered
	} else if *until != "ack" {
		die(fmt.Errorf("-until is %q, expected delivery or ack", *until))
	}
	for number := range uint64(*workers) {
		route := routeAt(number)
		die(queue.Work(route, onlyRoute(route, delivered), done))
	}
}

func (p queueProducer) Send(part int, value []byte, done func(error)) {
	p.verified.mu.Lock()
	p.waiting[numberOf(value)] = done
	p.verified.mu.Unlock()
	p.Producer.Send(part, value, die)
}

func (p *pendingJobs) complete(value []byte) {
	p.verified.mu.Lock()
	defer p.verified.mu.Unlock()
	die(p.verified.add(value))
	if done := p.waiting[numberOf(value)]; done != nil {
		delete(p.waiting, numberOf(value))
		done(nil)
	}
}

// runBacklog stores the slice's records in a new queue. Its time starts with the workers, and ends when the queue is empty.
func runBacklog(s *slice, sources []source, queue Queue, verified *audit) {
	runSaturated(newSlice(s.unsent.Load(), time.Until(s.deadline)), sources, *window, verified.ledger)
	jobs := &pendingJobs{verified, map[uint64]func(error){}}
	var pending sync.WaitGroup
	done := func(error) { s.complete(s.started); pending.Done() }
	for number := range uint64(verified.ledger.issued.Load()) {
		pending.Add(1)
		jobs.waiting[number] = done
	}
	s.started = time.Now()
	s.progressed = s.started
	jobs.start(queue)
	await(&pending, stallTimeout)
}
