// The driver for the Kafka protocol: franz-go with idempotence and acks=all.

package main

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	transactional = flag.Bool("transactional", false, "commit each record in its own transaction (kafka, unbatched)")
	unsynced      = flag.Bool("unsynced", false, "create the topic with Kafka's default of no fsync (kafka)")
)

type kafkaDriver struct{ addresses []string }

// admin returns a client for a process that makes one request.
func (d *kafkaDriver) admin() (*kadm.Client, context.Context) {
	client, err := newKafkaClient(kgo.SeedBrokers(d.addresses...))
	die(err)
	return kadm.NewClient(client), context.Background()
}

func (d *kafkaDriver) Create() error {
	settings := map[string]*string{}
	if *unsynced {
		settings["flush.messages"] = new(fmt.Sprint(math.MaxInt64))
	}
	admin, ctx := d.admin()
	_, err := admin.CreateTopic(ctx, int32(*parts), replicas, settings, *topic)
	return err
}

func (d *kafkaDriver) Drop() error {
	admin, ctx := d.admin()
	_, err := admin.DeleteTopic(ctx, *topic)
	return err
}

// Leaders fails unless all replicas are in sync.
func (d *kafkaDriver) Leaders() (nodes []int, err error) {
	admin, ctx := d.admin()
	topics, err := admin.ListTopics(ctx, *topic)
	for _, partition := range topics[*topic].Partitions.Sorted() {
		if len(partition.ISR) == replicas {
			nodes = append(nodes, int(partition.Leader))
		}
	}
	if err == nil && len(nodes) < *parts {
		err = fmt.Errorf("%d of %d partitions have all replicas in sync", len(nodes), *parts)
	}
	return nodes, err
}

// stored counts the records that another producer has written.
func (d *kafkaDriver) stored() (records int64, err error) {
	admin, ctx := d.admin()
	offsets, err := admin.ListEndOffsets(ctx, *topic)
	if err != nil {
		return 0, err
	}
	offsets.Each(func(end kadm.ListedOffset) { records += end.Offset })
	return records, offsets.Error()
}

type kafkaProducer struct{ client *kgo.Client }

func (d *kafkaDriver) Producer(batching bool) (Producer, error) {
	options := []kgo.Opt{kgo.SeedBrokers(d.addresses...), kgo.DefaultProduceTopic(*topic), kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MaxBufferedRecords(1 << 20), kgo.MetadataMinAge(100 * time.Millisecond), kgo.ProducerLinger(0),
		kgo.DisableClientMetrics(), kgo.ConnIdleTimeout(15 * time.Minute),
		kgo.RetryBackoffFn(func(int) time.Duration { return retryBackoff })}
	if batching {
		options = append(options, kgo.ProducerLinger(lingerTime), kgo.ProducerBatchMaxBytes(1_000_000))
	}
	if *failover {
		options = append(options, kgo.ProduceRequestTimeout(failoverTimeout/2), kgo.RequestTimeoutOverhead(failoverTimeout/2))
	}
	if *transactional {
		options = append(options, kgo.TransactionalID(rand.Text()))
	}
	client, err := newKafkaClient(options...)
	return kafkaProducer{client}, err
}

func (p kafkaProducer) Send(part int, value []byte, done func(error)) {
	record := &kgo.Record{Partition: int32(part), Value: value}
	if *transactional {
		go func() { done(p.commit(record)) }()
	} else {
		p.client.Produce(context.Background(), record, func(_ *kgo.Record, err error) { done(err) })
	}
}

func (p kafkaProducer) commit(record *kgo.Record) error {
	if err := p.client.BeginTransaction(); err != nil {
		return err
	}
	if err := p.client.ProduceSync(context.Background(), record).FirstErr(); err != nil {
		return err
	}
	return p.client.EndTransaction(context.Background(), kgo.TryCommit)
}

func (d *kafkaDriver) Consume(ctx context.Context, from []int64, handle Handler) error {
	offsets := map[int32]kgo.Offset{}
	for part, offset := range from {
		offsets[int32(part)] = kgo.NewOffset().At(offset)
	}
	options := []kgo.Opt{kgo.SeedBrokers(d.addresses...), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{*topic: offsets}),
		kgo.FetchMaxPartitionBytes(int32(*fetchBytes)), kgo.FetchMaxWait(fetchWait), kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(100 * time.Millisecond)}
	if *transactional {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	client, err := newKafkaClient(options...)
	if err != nil {
		return err
	}
	defer client.Close()
	for ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { handle(int(r.Partition), r.Offset+1, r.Value) })
	}
	return nil
}
