package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand"
	"sync/atomic"
	"time"
)

// A Queue gives each record to one worker at a time, until one has acknowledged it.
type Queue interface {
	// Work starts the workers and returns once they wait for records; they end with ctx. delivered is called when a
	// worker has a record, and done when the server has confirmed its acknowledgement or, if it confirms none, once that is sent.
	Work(ctx context.Context, topic string, parts, workers, held int, delivered, done func([]byte)) error
}

// runQueue sends records to workers: at a rate, or with -window records of a partition between send and
// acknowledgement. Latency is measured from the scheduled send time to the event that -until names.
func runQueue(d Driver, out map[string]any) {
	q, ok := d.(Queue)
	if !ok {
		die(fmt.Errorf("this driver does not support -mode queue"))
	}
	if *until != "delivery" && *until != "ack" {
		die(fmt.Errorf("-until is %q, expected delivery or ack", *until))
	}
	p, err := d.Producer(*topic, *parts, *rate == 0)
	die(err)
	base := payload()
	prepare(p, base) // The workers skip these records, which lack the tag.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var h hist
	var sent, acked, errs, last atomic.Int64
	epoch, tag := time.Now(), rand.Uint64()
	places := make(chan struct{}, *window**parts)
	free := func() {
		select {
		case <-places:
		default: // at a rate nobody waits for a place
		}
	}
	// observe reports whether this run has sent the record.
	observe := func(event string, b []byte) bool {
		isOurs := len(b) >= 16 && binary.BigEndian.Uint64(b[8:]) == tag
		if isOurs && event == *until {
			h.add(time.Since(epoch) - time.Duration(binary.BigEndian.Uint64(b)))
		}
		return isOurs
	}
	die(q.Work(ctx, *topic, *parts, *workers, *held, func(b []byte) { observe("delivery", b) }, func(b []byte) {
		if !observe("ack", b) {
			return
		}
		last.Store(int64(time.Since(epoch)))
		acked.Add(1)
		free()
	}))
	send := func(i int, due time.Duration) {
		b := append([]byte(nil), base...)
		binary.BigEndian.PutUint64(b, uint64(due))
		binary.BigEndian.PutUint64(b[8:], tag)
		sent.Add(1)
		p.Send(i%*parts, b, func(e error) {
			if e != nil {
				errs.Add(1)
				free()
			}
		})
	}
	begun := time.Since(epoch)
	if *rate > 0 {
		openLoop(*rate, *secs, func(i int, due time.Time) { send(i, due.Sub(epoch)) })
	} else {
		over := time.After(time.Duration(*secs * float64(time.Second)))
		for i, goes := 0, true; goes; i++ {
			select {
			case <-over:
				goes = false
			case places <- struct{}{}:
				send(i, time.Since(epoch))
			}
		}
	}
	p.Flush()
	left := func() int64 { return sent.Load() - errs.Load() - acked.Load() }
	for i := 0; i < 600 && left() > 0; i++ {
		time.Sleep(50 * time.Millisecond)
	}
	if left() > 0 {
		out["unfinished"] = true
	}
	if acked.Load() == 0 {
		die(fmt.Errorf("no record was acknowledged by a worker"))
	}
	n, el := float64(acked.Load()), (time.Duration(last.Load()) - begun).Seconds()
	out["acked"], out["errors"], out["secs"], out["workers"] = acked.Load(), errs.Load(), el, *workers
	out["msg_per_s"], out["MB_per_s"] = n/el, n/el*float64(*size)/1e6
	h.pct(out)
	p.Close()
}
