// Work queues, in which a record is complete when a worker has processed it.

package main

import "fmt"

// A Queue delivers each record to one worker at a time, until one has acknowledged it.
type Queue interface {
	// Work starts a worker with its own connection. It calls delivered when the worker has a record, and done when the
	// server has confirmed its acknowledgement or, if the protocol has no confirmation, once that is sent.
	Work(delivered, done func(value []byte)) error
}

// queueProducer delays the completion of each record until the event that -until names.
type queueProducer struct {
	Producer
	verified *audit
	// By record number. Protected by the audit's lock.
	waiting map[uint64]func(error)
}

func startWorkers(queue Queue, producer Producer, verified *audit) Producer {
	p := &queueProducer{producer, verified, map[uint64]func(error){}}
	delivered, done := func([]byte) {}, p.complete
	if *until == "delivery" {
		delivered, done = done, delivered
	} else if *until != "ack" {
		die(fmt.Errorf("-until is %q, expected delivery or ack", *until))
	}
	for range *workers {
		die(queue.Work(delivered, done))
	}
	return p
}

func (p *queueProducer) Send(part int, value []byte, done func(error)) {
	p.verified.mu.Lock()
	p.waiting[numberOf(value)] = done
	p.verified.mu.Unlock()
	p.Producer.Send(part, value, die)
}

func (p *queueProducer) complete(value []byte) {
	p.verified.mu.Lock()
	defer p.verified.mu.Unlock()
	die(p.verified.add(value))
	if done := p.waiting[numberOf(value)]; done != nil {
		delete(p.waiting, numberOf(value))
		done(nil)
	}
}
