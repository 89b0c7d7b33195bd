// The loads, and what they measure in one slice of time.

package main

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

type report struct {
	Records int64   `json:"records"`
	Seconds float64 `json:"seconds"`
	P50     float64 `json:"p50_ms"`
	P99     float64 `json:"p99_ms"`
	// The longest time between two acknowledgements.
	Gap float64 `json:"gap_ms"`
	// Connections that the event loop opened again after an error, such as a leader change.
	Retries int `json:"retries"`
}

type slice struct {
	started, deadline time.Time
	unsent            atomic.Int64
	retries           int

	mu         sync.Mutex
	progressed time.Time
	gap        time.Duration
	latencies  []time.Duration
}

func newSlice(records int64, duration time.Duration) *slice {
	now := time.Now()
	s := &slice{started: now, progressed: now, deadline: now.Add(duration)}
	s.unsent.Store(records)
	return s
}

// claim reports whether another record is to be sent at this time.
func (s *slice) claim(at time.Time) bool { return at.Before(s.deadline) && s.unsent.Add(-1) >= 0 }

// complete counts an acknowledgement, and returns its time.
func (s *slice) complete(sent time.Time) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	s.latencies = append(s.latencies, now.Sub(sent))
	s.gap, s.progressed = max(s.gap, now.Sub(s.progressed)), now
	return now
}

func (s *slice) report() report {
	count := len(s.latencies)
	if count == 0 {
		die(fmt.Errorf("the slice has no records"))
	}
	slices.Sort(s.latencies)
	ms := func(d time.Duration) float64 { return d.Seconds() * 1000 }
	return report{int64(count), s.progressed.Sub(s.started).Seconds(),
		ms(s.latencies[count/2]), ms(s.latencies[(count-1)*99/100]), ms(s.gap), s.retries}
}

// A source is a producer and one of its partitions.
type source struct {
	producer Producer
	part     int
}

// openLoad connects to the leaders, and returns the function that runs a slice.
func openLoad(driver Driver, records *ledger, verified *audit) func(*slice) {
	if *leaders != "" {
		return openLoop(records)
	} else if *mode == "cycle" {
		return openCycle(supporting[*httpDriver](driver), verified)
	}
	connect := func() Producer {
		p, err := driver.Producer(*mode == "batched" || *mode == "backlog")
		die(err)
		if *failover {
			return retrying{p}
		}
		return p
	}
	var sources []source
	inFlight, run := 1, runSaturated
	switch *mode {
	case "unbatched":
		for number := range *producers {
			sources = append(sources, source{connect(), number % *parts})
		}
	case "batched", "paced", "backlog":
		shared := connect()
		for part := range *parts {
			sources = append(sources, source{shared, part})
		}
		if inFlight = *window; *mode == "paced" {
			run = runPaced
		}
	default:
		die(fmt.Errorf("unknown mode %q", *mode))
	}
	if *mode == "backlog" {
		return func(s *slice) { runBacklog(s, sources, supporting[Queue](driver), verified) }
	} else if *workers > 0 {
		pending := startWorkers(supporting[Queue](driver), verified)
		for number, from := range sources {
			sources[number].producer = queueProducer{from.producer, pending}
		}
	}
	// One record per source opens its connection. The groups keep the listeners' backlogs short.
	for group := range slices.Chunk(sources, 50) {
		var pending sync.WaitGroup
		for _, from := range group {
			pending.Add(1)
			from.producer.Send(from.part, records.next(nil), func(err error) { die(err); pending.Done() })
		}
		await(&pending, stallTimeout)
	}
	return func(s *slice) { run(s, sources, inFlight, records) }
}

// runSaturated keeps inFlight records unacknowledged in each source.
func runSaturated(s *slice, sources []source, inFlight int, records *ledger) {
	var pending sync.WaitGroup
	for _, from := range sources {
		pending.Go(func() {
			places := make(chan struct{}, inFlight)
			for {
				places <- struct{}{}
				sent := time.Now()
				if !s.claim(sent) {
					return
				}
				pending.Add(1)
				from.producer.Send(from.part, records.next(nil), func(err error) {
					die(err)
					s.complete(sent)
					<-places
					pending.Done()
				})
			}
		})
	}
	await(&pending, time.Until(s.deadline)+stallTimeout)
}

// runPaced sends at -rate without waiting for acknowledgements. The latency of a late record starts at its scheduled
// time, which avoids coordinated omission, but the error of this process's timer does not count.
func runPaced(s *slice, sources []source, _ int, records *ledger) {
	var pending sync.WaitGroup
	for number := 0; ; number++ {
		due := s.started.Add(time.Duration(number) * time.Second / time.Duration(*rate))
		if !s.claim(due) {
			break
		}
		if wait := time.Until(due); wait > 0 {
			time.Sleep(wait)
			due = time.Now()
		}
		pending.Add(1)
		from := sources[number%len(sources)]
		from.producer.Send(from.part, records.next(nil), func(err error) { die(err); s.complete(due); pending.Done() })
	}
	await(&pending, stallTimeout)
}

func await(pending *sync.WaitGroup, limit time.Duration) {
	timer := time.AfterFunc(limit, func() { die(fmt.Errorf("records are unacknowledged after %v", limit)) })
	pending.Wait()
	timer.Stop()
}

// retrying sends a record again until it is acknowledged.
type retrying struct{ Producer }

func (r retrying) Send(part int, value []byte, done func(error)) {
	r.Producer.Send(part, value, func(err error) {
		if err == nil {
			done(nil)
		} else {
			time.AfterFunc(retryBackoff, func() { r.Send(part, value, done) })
		}
	})
}
