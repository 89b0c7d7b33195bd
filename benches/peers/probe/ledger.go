// Every record has a number from which its value follows, so that a reader can verify what was acknowledged.

package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	recordBytes = 1024
	headerBytes = 8
	// Values repeat only after this many bytes, so that a server cannot compress them.
	noiseBytes = 4 << 20
)

// A ledger creates the values. A slice ends only when all of them are acknowledged.
type ledger struct {
	noise  []byte
	issued atomic.Int64
}

func newLedger() *ledger {
	l := &ledger{noise: make([]byte, noiseBytes+*size)}
	rand.Read(l.noise)
	return l
}

// next returns a new value, in buffer if that is large enough.
func (l *ledger) next(buffer []byte) []byte {
	number := uint64(l.issued.Add(1) - 1)
	return append(binary.BigEndian.AppendUint64(slices.Grow(buffer[:0], *size), number), l.body(number)...)
}

func (l *ledger) body(number uint64) []byte {
	return l.noise[number*uint64(*size)%noiseBytes:][:*size-headerBytes]
}

func numberOf(value []byte) uint64 { return binary.BigEndian.Uint64(value) }

// An audit tracks which records of a ledger were consumed.
type audit struct {
	ledger *ledger
	// Queues deliver at least once, and a retry of NATS or RabbitMQ can be stored twice.
	allowsDuplicates bool

	mu       sync.Mutex
	seen     []bool
	distinct int64
	// The next position in each partition.
	positions []int64
}

func newAudit(l *ledger) *audit {
	isExact := *workers == 0 && (*driverName == "flotilla" || *driverName == "kafka")
	return &audit{ledger: l, allowsDuplicates: !isExact, positions: make([]int64, *parts)}
}

// add checks a consumed value. The caller holds the lock.
func (a *audit) add(value []byte) error {
	if len(value) != *size || numberOf(value) >= uint64(a.ledger.issued.Load()) {
		return fmt.Errorf("consumed a record of %d bytes that was never sent", len(value))
	}
	number := numberOf(value)
	if !bytes.Equal(value[headerBytes:], a.ledger.body(number)) {
		return fmt.Errorf("record %d is corrupt", number)
	}
	if missing := int(number) + 1 - len(a.seen); missing > 0 {
		a.seen = append(a.seen, make([]bool, missing)...)
	}
	if !a.seen[number] {
		a.seen[number] = true
		a.distinct++
	} else if !a.allowsDuplicates {
		return fmt.Errorf("record %d is duplicated", number)
	}
	return nil
}

// read consumes until it has all records. The time starts with the first one.
func (a *audit) read(driver Driver) (report, error) {
	a.mu.Lock()
	before, wanted, from := a.distinct, a.ledger.issued.Load(), slices.Clone(a.positions)
	a.mu.Unlock()
	if before == wanted {
		return report{}, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), stallTimeout)
	defer cancel()
	var started, ended time.Time
	err := driver.Consume(ctx, from, func(part int, next int64, value []byte) {
		a.mu.Lock()
		defer a.mu.Unlock()
		if started.IsZero() {
			started = time.Now()
		}
		die(a.add(value))
		a.positions[part] = next
		if a.distinct == wanted && ended.IsZero() {
			ended = time.Now()
			cancel()
		}
	})
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.distinct < wanted {
		return report{}, fmt.Errorf("%d of %d acknowledged records were not read (error: %v)", wanted-a.distinct, wanted, err)
	}
	return report{Records: wanted - before, Seconds: ended.Sub(started).Seconds()}, nil
}
