package main

import (
	"context"
	"fmt"
	"log"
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

// segmentioMember implements the command member. Unlike a Reader with a group id, a ConsumerGroup reveals its assignment.
func segmentioMember(from target, m membership) {
	assignor := selectAssignor[kafka.GroupBalancer](m, kafka.GroupBalancer.ProtocolName,
		kafka.RangeGroupBalancer{}, kafka.RoundRobinGroupBalancer{}, kafka.RackAffinityGroupBalancer{Rack: "a"})
	group := must(kafka.NewConsumerGroup(kafka.ConsumerGroupConfig{
		ID: m.group, Brokers: from.brokers, Topics: []string{from.topic}, GroupBalancers: []kafka.GroupBalancer{assignor},
		SessionTimeout: m.session(), HeartbeatInterval: heartbeatInterval, JoinGroupBackoff: heartbeatInterval,
		Dialer: segmentioDialer(),
	}))
	defer group.Close()
	for running := untilEndOfInput(); running.Err() == nil; {
		generation, err := group.Next(running)
		if err != nil {
			log.Print(err)
			continue
		}
		check(m.changed("assigned", nil))
		for _, assignment := range generation.Assignments[from.topic] {
			generation.Start(func(owned context.Context) { segmentioProcess(owned, from, m, generation, assignment) })
		}
	}
}

// segmentioProcess reads and commits one partition until the generation ends.
func segmentioProcess(
	owned context.Context, from target, m membership, generation *kafka.Generation, assignment kafka.PartitionAssignment,
) {
	fmt.Println(m.name, "assigned", assignment.ID)
	defer fmt.Println(m.name, "revoked", assignment.ID)
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: from.brokers, Topic: from.topic, Partition: assignment.ID, MaxWait: time.Second, Dialer: segmentioDialer(),
	})
	defer reader.Close()
	check(reader.SetOffset(assignment.Offset))
	for {
		message, err := reader.ReadMessage(owned)
		if owned.Err() != nil {
			return
		}
		check(err)
		fmt.Println(m.name, "record", message.Partition, message.Offset, string(message.Value))
		if err := generation.CommitOffsets(map[string]map[int]int64{from.topic: {assignment.ID: message.Offset + 1}}); err != nil {
			log.Print(err)
		}
	}
}
