package main

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	pb "peerprobe/contract"
)

const (
	recordsPerCall = 100
	// A call with fewer records is sent after this time, which happens only before and after a run.
	sendLinger = 100 * time.Millisecond
)

// sendDriver produces with Messaging.Send, like a program that has only generated stubs and one address.
type sendDriver struct{ *flotillaDrv }

type sendCall struct {
	records []*pb.NewRecord
	done    []func(error)
}

type sendProducer struct {
	topic    string
	conn     *grpc.ClientConn
	mu       sync.Mutex
	open     []*sendCall // by partition
	inFlight sync.WaitGroup
	// The values of one call. The node would compress the identical values of the workloads.
	noise []byte
}

func (d sendDriver) Producer(topic string, parts int, _ bool) (Producer, error) {
	conn, err := grpc.NewClient("passthrough:///"+d.us[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	noise := make([]byte, recordsPerCall*(*size))
	rand.Read(noise)
	return &sendProducer{topic: topic, conn: conn, open: make([]*sendCall, parts), noise: noise}, err
}

func (p *sendProducer) Send(part int, payload []byte, done func(error)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	call := p.open[part]
	if call == nil {
		call = &sendCall{}
		p.open[part] = call
		p.inFlight.Add(1)
		time.AfterFunc(sendLinger, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.start(part, call)
		})
	}
	partition := int32(part)
	value := p.noise[len(call.records)*len(payload):][:len(payload)]
	call.records = append(call.records, &pb.NewRecord{Partition: &partition, Value: value})
	call.done = append(call.done, done)
	if len(call.records) == recordsPerCall {
		p.start(part, call)
	}
}

// start sends the call unless it was sent already. The caller holds the lock.
func (p *sendProducer) start(part int, call *sendCall) {
	if p.open[part] != call {
		return
	}
	p.open[part] = nil
	go func() {
		defer p.inFlight.Done()
		_, err := pb.NewMessagingClient(p.conn).Send(context.Background(), &pb.SendRequest{Topic: p.topic, Records: call.records})
		for _, done := range call.done {
			done(err)
		}
	}()
}

func (p *sendProducer) Flush() { p.inFlight.Wait() }

func (p *sendProducer) Close() { p.conn.Close() }
