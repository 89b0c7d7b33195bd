package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"

	pb "peerprobe/contract"
)

const fetchWait = 500 * time.Millisecond

// Consume reads each partition by long polls of its leader; the next one is on its way while the records
// of the last are handed out.
func (d *flotillaDriver) Consume(ctx context.Context, from []int64, handle Handler) error {
	r := d.routes(*topic)
	defer r.close()
	var wg sync.WaitGroup
	errs := make(chan error, len(from))
	for p := range from {
		wg.Add(1)
		go func() {
			defer wg.Done()
			if err := read(ctx, r, *topic, p, from[p], handle); err != nil && ctx.Err() == nil {
				errs <- err
			}
		}()
	}
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	select {
	case err := <-errs:
		return err
	case <-done:
		return nil
	}
}

// at calls f with the partition's leader until it answers.
func (r *routes) at(ctx context.Context, part int, f func(context.Context, *grpc.ClientConn, *pb.Leader) error) error {
	var last error
	for ctx.Err() == nil {
		l, changed := r.leader(part)
		if l == nil {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		cc, err := r.conn(l.Endpoint)
		if err == nil {
			one, cancel := context.WithTimeout(ctx, 5*time.Second)
			err = f(one, cc, l)
			cancel()
		}
		if err == nil {
			return nil
		}
		last = err
		select {
		case <-changed:
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
		}
	}
	return fmt.Errorf("partition %d: %w", part, last)
}

// fetch returns a response with exactly one partition. The caller frees its buffer.
func fetch(ctx context.Context, r *routes, topic string, part int, from int64) (got *fetchResponse, err error) {
	err = r.at(ctx, part, func(ctx context.Context, cc *grpc.ClientConn, l *pb.Leader) error {
		request := &pb.FetchRequest{
			Partitions: []*pb.FetchPartition{{Topic: topic, Partition: int32(part), FetchOffset: from, CurrentLeaderEpoch: &l.LeaderEpoch, MaxBytes: int32(*fetchBytes)}},
			MinBytes:   1, MaxBytes: int32(*fetchBytes), MaxWaitMs: int32(fetchWait.Milliseconds())}
		got = &fetchResponse{}
		if err := cc.Invoke(ctx, pb.Log_Fetch_FullMethodName, request, got, grpc.ForceCodecV2(newFetchCodec())); err != nil {
			return err
		}
		if len(got.Partitions) != 1 {
			return fmt.Errorf("%d partitions", len(got.Partitions))
		}
		if e := got.Partitions[0].Error; e != nil {
			r.learn(part, e.Leader)
			return fmt.Errorf("%v: %s", e.Reason, e.Message)
		}
		return nil
	})
	return got, err
}

func read(ctx context.Context, r *routes, topic string, part int, from int64, handle Handler) error {
	type page struct {
		from int64
		got  *fetchResponse
		err  error
	}
	pages := make(chan page) // one is being handed out, one waits, one is fetched
	go func() {
		for at := from; ; {
			got, err := fetch(ctx, r, topic, part, at)
			select {
			case pages <- page{at, got, err}:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
			at = got.Partitions[0].NextOffset
		}
	}()
	for {
		select {
		case <-ctx.Done():
			return nil
		case p := <-pages:
			if p.err != nil {
				return p.err
			}
			for _, b := range p.got.Partitions[0].Batches {
				next := max(p.from, b.BaseOffset)
				if err := eachValue(b, next-b.BaseOffset, func(value []byte) { next++; handle(part, next, value) }); err != nil {
					return err
				}
			}
			p.got.buffer.Free()
		}
	}
}
