package main

import (
	"context"
	"fmt"
	"time"

	"github.com/segmentio/kafka-go"
)

// segmentioConsume implements the command consume. The Reader of kafka-go delivers control batches as records.
func segmentioConsume(from target, offset, count int64) {
	messages := make(chan kafka.Message)
	for partition := range 2 {
		reader := kafka.NewReader(kafka.ReaderConfig{
			Brokers: from.brokers, Topic: from.topic, Partition: partition, IsolationLevel: kafka.ReadCommitted,
			// Small responses often end in a gap.
			MaxBytes: 2000, MaxWait: 2 * time.Second,
			Dialer: segmentioDialer(),
		})
		check(reader.SetOffset(offset))
		go func() {
			for {
				messages <- must(reader.ReadMessage(context.Background()))
			}
		}()
	}
	for range count {
		message := <-messages
		r := row{int32(message.Partition), message.Offset, message.Time, message.Key, message.Value, nil}
		for _, h := range message.Headers {
			r.headers = append(r.headers, header{h.Key, h.Value})
		}
		fmt.Println(r)
	}
}
