package main

import (
	"context"
	"fmt"
	"log"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// share runs the command that tests/clients/share_group.py describes.
func (d franzDriver) share(name, group string) {
	var mutex sync.Mutex
	failed := map[int32]bool{}
	client := d.connect(kgo.ShareGroup(group), kgo.ConsumeTopics(d.topic),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			mutex.Lock()
			defer mutex.Unlock()
			for _, result := range results {
				failed[result.Partition] = failed[result.Partition] || result.Err != nil
			}
		}))
	defer client.Close()
	for running := untilEndOfInput(); running.Err() == nil; {
		fmt.Println(name, "poll")
		fetches := client.PollFetches(running)
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		for _, record := range fetches.Records() {
			fmt.Println(name, "record", record.Partition, record.Offset, string(record.Value), record.DeliveryCount())
			record.Ack(verdict(number(string(record.Value)), record.DeliveryCount()))
		}
		check(client.FlushAcks(context.Background()))
		mutex.Lock()
		for partition, hasFailed := range failed {
			if !hasFailed {
				fmt.Println(name, "settled", partition)
			}
		}
		clear(failed)
		mutex.Unlock()
	}
}

func verdict(value int64, count int32) kgo.AckStatus {
	switch {
	case value%10 == 3:
		return kgo.AckReject
	case value%10 == 5 && count == 1:
		return kgo.AckRelease
	}
	return kgo.AckAccept
}
