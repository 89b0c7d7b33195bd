package main

import (
	"fmt"

	"github.com/IBM/sarama"
)

func (d saramaDriver) admin(retention string) {
	admin := must(sarama.NewClusterAdmin(d.brokers, saramaConfig()))
	defer admin.Close()
	check(admin.CreateTopic(d.topic, &sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 3}, false))
	check(admin.CreatePartitions(d.topic, 3, nil, false))
	check(admin.AlterConfig(sarama.TopicResource, d.topic, map[string]*string{"retention.ms": &retention}, false))
	check(admin.DeleteRecords(d.topic, map[int32]int64{0: -1}))
	topic := must(admin.ListTopics())[d.topic]
	fmt.Println(topic.NumPartitions)
	for name, value := range topic.ConfigEntries {
		fmt.Printf("%s=%s\n", name, *value)
	}
	check(admin.DeleteTopic(d.topic))
}
