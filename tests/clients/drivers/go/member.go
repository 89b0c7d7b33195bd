package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	heartbeatInterval = 500 * time.Millisecond
	commitInterval    = 200 * time.Millisecond
)

// A membership has the arguments of the member command. It is also sarama's group handler.
type membership struct{ name, group, mode string }

func (m membership) session() time.Duration {
	if m.mode == "static" {
		return 2 * time.Minute
	}
	return 10 * time.Second
}

func (m membership) assignor() string {
	if name := os.Getenv("DRIVER_ASSIGNOR"); name != "" {
		return name
	}
	if m.mode == "cooperative" {
		return "cooperative-sticky"
	}
	return "range"
}

// selectAssignor returns the member's assignor among those of a library.
func selectAssignor[T any](m membership, name func(T) string, assignors ...T) T {
	return assignors[slices.IndexFunc(assignors, func(assignor T) bool { return name(assignor) == m.assignor() })]
}

func (m membership) changed(event string, topics map[string][]int32) error {
	var partitions []int32
	for _, numbers := range topics {
		partitions = append(partitions, numbers...)
	}
	_, err := fmt.Println(m.name, event, strings.Trim(fmt.Sprint(partitions), "[]"))
	return err
}

func untilEndOfInput() context.Context {
	running, stop := context.WithCancel(context.Background())
	go func() {
		must(io.Copy(io.Discard, os.Stdin))
		stop()
	}()
	return running
}

func (d franzDriver) groupOptions(m membership) []kgo.Opt {
	options := []kgo.Opt{
		kgo.ConsumerGroup(m.group), kgo.SessionTimeout(m.session()), kgo.HeartbeatInterval(heartbeatInterval),
	}
	if m.mode == "regex" {
		options = append(options, kgo.ConsumeRegex(), kgo.ConsumeTopics("^"+d.topic+".*"))
	} else {
		options = append(options, kgo.ConsumeTopics(d.topic))
	}
	if os.Getenv("DRIVER_GROUP_PROTOCOL") == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	} else {
		options = append(options, kgo.Balancers(selectAssignor(m, kgo.GroupBalancer.ProtocolName,
			kgo.RangeBalancer(), kgo.RoundRobinBalancer(), kgo.StickyBalancer(), kgo.CooperativeStickyBalancer())))
	}
	if m.mode == "static" {
		options = append(options, kgo.InstanceID(m.name))
	}
	return options
}

func (d franzDriver) member(m membership) {
	on := func(event string) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(ctx context.Context, client *kgo.Client, topics map[string][]int32) {
			if event == "revoked" {
				if err := client.CommitMarkedOffsets(ctx); err != nil {
					log.Print(err)
				}
			}
			check(m.changed(event, topics))
		}
	}
	options := []kgo.Opt{
		kgo.BlockRebalanceOnPoll(), kgo.AutoCommitMarks(), kgo.AutoCommitInterval(commitInterval),
		kgo.OnPartitionsAssigned(on("assigned")), kgo.OnPartitionsRevoked(on("revoked")), kgo.OnPartitionsLost(on("lost")),
	}
	client := d.connect(append(options, d.groupOptions(m)...)...)
	defer client.CloseAllowingRebalance()
	for running := untilEndOfInput(); running.Err() == nil; client.AllowRebalance() {
		fetches := client.PollFetches(running)
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		for _, record := range fetches.Records() {
			fmt.Println(m.name, "record", record.Partition, record.Offset, string(record.Value))
			client.MarkCommitRecords(record)
		}
	}
}

func (d saramaDriver) member(m membership) {
	d.runGroup(m.group, saramaGroupConfig(m), m)
}

func saramaGroupConfig(m membership) *sarama.Config {
	config := saramaConfig()
	config.Version = sarama.V3_6_0_0
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Offsets.AutoCommit.Interval = commitInterval
	config.Consumer.Group.Heartbeat.Interval = heartbeatInterval
	config.Consumer.Group.Session.Timeout = m.session()
	if m.mode == "static" {
		config.Consumer.Group.InstanceId = m.name
	}
	config.Consumer.Group.Rebalance.GroupStrategies = []sarama.BalanceStrategy{selectAssignor(m, sarama.BalanceStrategy.Name,
		sarama.NewBalanceStrategyRange(), sarama.NewBalanceStrategyRoundRobin(),
		sarama.NewBalanceStrategySticky(), sarama.NewBalanceStrategyCooperativeSticky())}
	return config
}

func (d saramaDriver) runGroup(name string, config *sarama.Config, handler sarama.ConsumerGroupHandler) {
	group := must(sarama.NewConsumerGroup(d.brokers, name, config))
	defer group.Close()
	for running := untilEndOfInput(); running.Err() == nil; {
		if err := group.Consume(running, []string{d.topic}, handler); err != nil {
			log.Print(err)
			time.Sleep(heartbeatInterval)
		}
	}
}

func (m membership) Setup(sarama.ConsumerGroupSession) error {
	return m.changed("assigned", nil)
}

func (m membership) Cleanup(sarama.ConsumerGroupSession) error {
	return nil
}

func (m membership) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	fmt.Println(m.name, "assigned", claim.Partition())
	defer fmt.Println(m.name, "revoked", claim.Partition())
	for message := range claim.Messages() {
		fmt.Println(m.name, "record", message.Partition, message.Offset, string(message.Value))
		session.MarkMessage(message, "")
	}
	return nil
}
