package main

import (
	"context"
	"strings"
	"testing"
)

// stored is a server with these values in one partition.
type stored [][]byte

func (stored) Producer(bool) (Producer, error) { return nil, nil }

func (s stored) Consume(_ context.Context, from []int64, handle Handler) error {
	for offset := from[0]; offset < int64(len(s)); offset++ {
		handle(0, offset+1, s[offset])
	}
	return nil
}

func TestAnAuditContinuesAndReportsALostRecord(t *testing.T) {
	l := newLedger()
	a, log := newAudit(l), stored{l.next(nil), l.next(nil)}
	if got, err := a.read(log); err != nil || got.Records != 2 {
		t.Fatal(got, err)
	}
	l.next(nil)
	if _, err := a.read(append(log, l.next(nil))); err == nil || !strings.HasPrefix(err.Error(), "1 of 4 ") {
		t.Fatal(err)
	}
}

func TestAnAuditRejectsWhatWasNotSentOnce(t *testing.T) {
	l := newLedger()
	a, first, second := newAudit(l), l.next(nil), l.next(nil)
	if err := a.add(first); err != nil {
		t.Fatal(err)
	}
	second[100] ^= 1
	for name, value := range map[string][]byte{"duplicate": first, "corrupt": second, "truncated": first[:4]} {
		if a.add(value) == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}
