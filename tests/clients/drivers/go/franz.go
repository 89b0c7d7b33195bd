package main

import (
	"context"
	"fmt"
	"iter"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type franzDriver target

var franzCodecs = map[string]kgo.CompressionCodec{
	"none":   kgo.NoCompression(),
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

func (d franzDriver) connect(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(d.options(options)...))
}

func (d franzDriver) options(specific []kgo.Opt) []kgo.Opt {
	return append(append(specific, kgo.SeedBrokers(d.brokers...)), franzSecurity()...)
}

func (d franzDriver) produce(codec string, rows iter.Seq[row]) (offsets []int64) {
	client := d.connect(kgo.ProducerBatchCompression(franzCodecs[codec]), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer client.Close()
	var sent []*kgo.Record
	for r := range rows {
		record := &kgo.Record{Topic: d.topic, Partition: r.partition, Timestamp: r.timestamp, Key: r.key, Value: r.value}
		for _, h := range r.headers {
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: h.name, Value: h.value})
		}
		sent = append(sent, record)
		client.Produce(context.Background(), record, func(_ *kgo.Record, err error) { check(err) })
	}
	check(client.Flush(context.Background()))
	for _, record := range sent {
		offsets = append(offsets, record.Offset)
	}
	return offsets
}

func (d franzDriver) consume(offset, count int64) {
	start := kgo.NewOffset().At(offset)
	client := d.connect(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{d.topic: {0: start, 1: start}}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer client.Close()
	for count > 0 {
		fetches := client.PollFetches(context.Background())
		check(fetches.Err())
		for _, record := range fetches.Records() {
			r := row{record.Partition, record.Offset, record.Timestamp, record.Key, record.Value, nil}
			for _, h := range record.Headers {
				r.headers = append(r.headers, header{h.Key, h.Value})
			}
			fmt.Println(r)
			count--
		}
	}
}

func (d franzDriver) offset(timestamp int64) int64 {
	client := d.connect()
	defer client.Close()
	partition := kmsg.NewListOffsetsRequestTopicPartition()
	partition.Timestamp = timestamp
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: d.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{partition}}}
	result := must(request.RequestWith(context.Background(), client)).Topics[0].Partitions[0]
	check(kerr.ErrorForCode(result.ErrorCode))
	return result.Offset
}
