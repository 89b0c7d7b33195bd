// The driver for NATS JetStream. Each partition is a stream with one subject, or with one for each route.

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/synadia-io/orbit.go/jetstreamext"
)

// Per stream. Atomic batches and separate messages are both slower.
const natsBatchRecords, natsBatchesInFlight = 500, 2

type natsDriver struct{ addresses []string }

func (d *natsDriver) connect() jetstream.JetStream {
	// A saturated server can take seconds to acknowledge a full window.
	timeout := stallTimeout
	if *failover {
		timeout = failoverTimeout
	}
	connection, err := nats.Connect(strings.Join(d.addresses, ","), nats.DontRandomize(), nats.Timeout(stallTimeout))
	die(err)
	js, err := jetstream.New(connection, jetstream.WithPublishAsyncTimeout(timeout), jetstream.WithPublishAsyncMaxPending(1<<20),
		jetstream.WithDefaultTimeout(20*time.Second))
	die(err)
	return js
}

func (d *natsDriver) Create() error {
	js := d.connect()
	for part := range *parts {
		config := jetstream.StreamConfig{Name: partName(part), Subjects: []string{partName(part)}, Replicas: replicas,
			Storage: jetstream.FileStorage, AllowBatchPublish: true}
		if *routeCount > 0 {
			config.Subjects[0] += ".*"
		}
		if *workers > 0 {
			config.Retention = jetstream.WorkQueuePolicy
		}
		if _, err := js.CreateOrUpdateStream(context.Background(), config); err != nil {
			return err
		}
	}
	return nil
}

func (d *natsDriver) Drop() error {
	js := d.connect()
	for part := range *parts {
		if err := js.DeleteStream(context.Background(), partName(part)); err != nil {
			return err
		}
	}
	return nil
}

func (d *natsDriver) Leaders() ([]int, error) {
	js, nodes := d.connect(), make([]int, *parts)
	for part := range nodes {
		stream, err := js.Stream(context.Background(), partName(part))
		if err != nil {
			return nil, err
		}
		if _, err = fmt.Sscanf(stream.CachedInfo().Cluster.Leader, "n%d", &nodes[part]); err != nil {
			return nil, err
		}
	}
	return nodes, nil
}

// atLeaders returns a connection to the leader of each stream, which saves a hop between the servers.
func (d *natsDriver) atLeaders() []jetstream.JetStream {
	nodes, err := d.Leaders()
	die(err)
	byNode, byPart := map[int]jetstream.JetStream{}, make([]jetstream.JetStream, *parts)
	for part, node := range nodes {
		if byNode[node] == nil {
			byNode[node] = (&natsDriver{d.addresses[node-1 : node]}).connect()
		}
		byPart[part] = byNode[node]
	}
	return byPart
}

// natsProducer publishes each record separately. It has a connection for each partition.
type natsProducer []jetstream.JetStream

func (d *natsDriver) Producer(batching bool) (Producer, error) {
	if *failover {
		return natsProducer{d.connect()}, nil
	} else if !batching {
		return natsProducer(d.atLeaders()), nil
	}
	var p natsBatchProducer
	for part, js := range d.atLeaders() {
		p = append(p, make(chan natsRecord, *window))
		for range natsBatchesInFlight {
			go publishBatches(js, partName(part), p[part])
		}
	}
	return p, nil
}

func (p natsProducer) Send(part int, value []byte, done func(error)) {
	future, err := p[part%len(p)].PublishAsync(subjectOf(partName(part), value), value, jetstream.WithRetryAttempts(0))
	if err != nil {
		done(err)
		return
	}
	go func() {
		select {
		case <-future.Ok():
			done(nil)
		case err := <-future.Err():
			done(err)
		}
	}()
}

type natsRecord struct {
	value []byte
	done  func(error)
}

// natsBatchProducer uses JetStream's fast batch publishing. It has the waiting records of each partition.
type natsBatchProducer []chan natsRecord

func (p natsBatchProducer) Send(part int, value []byte, done func(error)) {
	p[part] <- natsRecord{value, done}
}

func subjectOf(stream string, value []byte) string { return routed(stream, ".", routeOf(value)) }

func publishBatches(js jetstream.JetStream, stream string, waiting chan natsRecord) {
	for first := range waiting {
		batch := gather(first, waiting, natsBatchRecords)
		last := len(batch) - 1
		// The window limits the records in flight, so a batch need not wait for flow control.
		publisher, err := jetstreamext.NewFastPublisher(js, jetstreamext.FastPublishFlowControl{Flow: natsBatchRecords, MaxOutstandingAcks: 1000})
		die(err)
		for _, record := range batch[:last] {
			_, err = publisher.Add(subjectOf(stream, record.value), record.value)
			die(err)
		}
		_, err = publisher.Commit(context.Background(), subjectOf(stream, batch[last].value), batch[last].value)
		for _, record := range batch {
			record.done(err)
		}
	}
}

// gather returns first and the items that are ready, up to a limit.
func gather[T any](first T, ready <-chan T, limit int) []T {
	items := []T{first}
	for len(items) < limit {
		select {
		case item, isOpen := <-ready:
			if !isOpen {
				return items
			}
			items = append(items, item)
		default:
			return items
		}
	}
	return items
}

func (d *natsDriver) Consume(ctx context.Context, from []int64, handle Handler) error {
	js := d.connect()
	defer js.Conn().Close()
	for part, position := range from {
		consumer, err := orderedConsumer(ctx, js, part, position)
		if err != nil {
			return err
		}
		consuming, err := consumer.Consume(func(message jetstream.Msg) {
			metadata, err := message.Metadata()
			die(err)
			handle(part, int64(metadata.Sequence.Stream), message.Data())
		}, jetstream.PullMaxMessages(5000))
		if err != nil {
			return err
		}
		defer consuming.Stop()
	}
	<-ctx.Done()
	return nil
}

// orderedConsumer retries after a timeout, because the request can get no response while a node is down.
func orderedConsumer(ctx context.Context, js jetstream.JetStream, part int, position int64) (jetstream.Consumer, error) {
	config := jetstream.OrderedConsumerConfig{
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: uint64(position) + 1, InactiveThreshold: time.Second}
	for {
		attempt, cancel := context.WithTimeout(ctx, 3*time.Second)
		consumer, err := js.OrderedConsumer(attempt, partName(part), config)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return consumer, err
		}
	}
}

// atConsumerLeader returns the shared consumer of a stream's route, on a new connection to the node that leads it.
func (d *natsDriver) atConsumerLeader(ctx context.Context, part int, route string) (jetstream.Consumer, error) {
	js := d.connect()
	defer js.Conn().Close()
	// An acknowledgement in flight does not delay the worker's next job.
	config := jetstream.ConsumerConfig{Durable: routed("workers", "-", route), AckPolicy: jetstream.AckExplicitPolicy,
		MaxAckPending: 2 * *workers * *held}
	if route != "" {
		config.FilterSubject = routed(partName(part), ".", route)
	}
	consumer, err := js.CreateOrUpdateConsumer(ctx, partName(part), config)
	if err != nil {
		return nil, err
	}
	var node int
	if _, err = fmt.Sscanf(consumer.CachedInfo().Cluster.Leader, "n%d", &node); err != nil {
		return nil, err
	}
	return (&natsDriver{d.addresses[node-1 : node]}).connect().Consumer(ctx, partName(part), config.Durable)
}

// Work sends its acknowledgements concurrently, and the server confirms each.
func (d *natsDriver) Work(route string, delivered, done func([]byte)) error {
	ctx := context.Background()
	for part := range *parts {
		consumer, err := d.atConsumerLeader(ctx, part, route)
		if err != nil {
			return err
		}
		acknowledge := func(message jetstream.Msg) {
			die(message.DoubleAck(ctx))
			done(message.Data())
		}
		handle := func(message jetstream.Msg) { delivered(message.Data()); go acknowledge(message) }
		if _, err = consumer.Consume(handle, jetstream.PullMaxMessages(*held)); err != nil {
			return err
		}
	}
	return nil
}
