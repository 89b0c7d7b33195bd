package main

import (
	"fmt"
	"iter"

	"github.com/IBM/sarama"
)

const saramaBatchRecords = 50

type saramaDriver target

func saramaProducerConfig() *sarama.Config {
	config := saramaConfig()
	config.Net.MaxOpenRequests = 1
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Retry.Max = 100
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	return config
}

func (d saramaDriver) produce(codec string, rows iter.Seq[row]) (offsets []int64) {
	config := saramaProducerConfig()
	check(config.Producer.Compression.UnmarshalText([]byte(codec)))
	producer := must(sarama.NewSyncProducer(d.brokers, config))
	defer producer.Close()
	var pending []*sarama.ProducerMessage
	flush := func() {
		check(producer.SendMessages(pending))
		for _, message := range pending {
			offsets = append(offsets, message.Offset)
		}
		pending = nil
	}
	for r := range rows {
		message := &sarama.ProducerMessage{Topic: d.topic, Partition: r.partition, Timestamp: r.timestamp}
		message.Key, message.Value = sarama.ByteEncoder(r.key), sarama.ByteEncoder(r.value)
		for _, h := range r.headers {
			message.Headers = append(message.Headers, sarama.RecordHeader{Key: []byte(h.name), Value: h.value})
		}
		if pending = append(pending, message); len(pending) == saramaBatchRecords {
			flush()
		}
	}
	flush()
	return offsets
}

func (d saramaDriver) consume(offset, count int64) {
	config := saramaConfig()
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	consumer := must(sarama.NewConsumer(d.brokers, config))
	first, second := must(consumer.ConsumePartition(d.topic, 0, offset)), must(consumer.ConsumePartition(d.topic, 1, offset))
	for range count {
		var message *sarama.ConsumerMessage
		select {
		case message = <-first.Messages():
		case message = <-second.Messages():
		}
		r := row{message.Partition, message.Offset, message.Timestamp, message.Key, message.Value, nil}
		for _, h := range message.Headers {
			r.headers = append(r.headers, header{string(h.Key), h.Value})
		}
		fmt.Println(r)
	}
}

func (d saramaDriver) offset(timestamp int64) int64 {
	client := must(sarama.NewClient(d.brokers, saramaConfig()))
	defer client.Close()
	return must(client.GetOffset(d.topic, 0, timestamp))
}
