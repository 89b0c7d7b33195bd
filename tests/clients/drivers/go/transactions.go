package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	copyTimeout   = 10 * time.Second
	abortInterval = 3
)

// runSteps executes the input of the transact command.
func runSteps(begin, commit, abort func() error, send func(partition int32, value []byte) error) {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); fmt.Println("ok") {
		if words := strings.Fields(lines.Text()); words[0] == "send" {
			check(send(int32(number(words[1])), []byte(words[2])))
		} else {
			check(map[string]func() error{"begin": begin, "commit": commit, "abort": abort}[words[0]]())
		}
	}
}

func franzTransactions(id string, timeout time.Duration) []kgo.Opt {
	return []kgo.Opt{kgo.TransactionalID(id), kgo.TransactionTimeout(timeout), kgo.RecordPartitioner(kgo.ManualPartitioner())}
}

func (d franzDriver) transact(id string, timeout time.Duration) {
	ctx, client := context.Background(), d.connect(franzTransactions(id, timeout)...)
	defer client.Close()
	commit := func() error { return client.EndTransaction(ctx, kgo.TryCommit) }
	abort := func() error { return client.EndTransaction(ctx, kgo.TryAbort) }
	runSteps(client.BeginTransaction, commit, abort, func(partition int32, value []byte) error {
		return client.ProduceSync(ctx, &kgo.Record{Topic: d.topic, Partition: partition, Value: value}).FirstErr()
	})
}

func (d franzDriver) copy(m membership, output string) {
	options := append(franzTransactions(output+"-"+m.name, copyTimeout), d.groupOptions(m)...)
	options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(heartbeatInterval))
	ctx, session := context.Background(), must(kgo.NewGroupTransactSession(d.options(options)...))
	for count := 0; ; count++ {
		fetches := session.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		var copies []*kgo.Record
		for _, record := range fetches.Records() {
			copies = append(copies, &kgo.Record{Topic: output, Partition: record.Partition, Value: record.Value})
		}
		check(session.Begin())
		check(session.ProduceSync(ctx, copies...).FirstErr())
		// After an abort, the session returns to the committed offsets.
		must(session.End(ctx, count%abortInterval != 0))
	}
}

func (d saramaDriver) transactions(id string, timeout time.Duration) sarama.SyncProducer {
	config := saramaProducerConfig()
	config.Producer.Transaction.ID, config.Producer.Transaction.Timeout = id, timeout
	return must(sarama.NewSyncProducer(d.brokers, config))
}

func (d saramaDriver) transact(id string, timeout time.Duration) {
	producer := d.transactions(id, timeout)
	defer producer.Close()
	runSteps(producer.BeginTxn, producer.CommitTxn, producer.AbortTxn, func(partition int32, value []byte) error {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: d.topic, Partition: partition, Value: sarama.ByteEncoder(value)})
		return err
	})
}

func (d saramaDriver) copy(m membership, output string) {
	copier := &saramaCopier{membership: m, output: output, producer: d.transactions(output+"-"+m.name, copyTimeout)}
	config := saramaGroupConfig(m)
	config.Consumer.Offsets.AutoCommit.Enable = false
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	d.runGroup(m.group, config, copier)
}

type saramaCopier struct {
	membership
	output string
	// Each partition has its own goroutine, and all share the producer.
	lock     sync.Mutex
	producer sarama.SyncProducer
}

func (c *saramaCopier) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	group, count := sarama.NewConsumerGroupMetadataFromSession(session, c.group, nil), 0
	for first := range claim.Messages() {
		batch := []*sarama.ConsumerMessage{first}
		for range len(claim.Messages()) {
			batch = append(batch, <-claim.Messages())
		}
		if count%abortInterval == 0 {
			c.write(batch, group, c.producer.AbortTxn)
		}
		c.write(batch, group, c.producer.CommitTxn)
		count++
	}
	return nil
}

func (c *saramaCopier) write(batch []*sarama.ConsumerMessage, group *sarama.ConsumerGroupMetadata, end func() error) {
	c.lock.Lock()
	defer c.lock.Unlock()
	var copies []*sarama.ProducerMessage
	for _, message := range batch {
		copies = append(copies, &sarama.ProducerMessage{Topic: c.output, Partition: message.Partition, Value: sarama.ByteEncoder(message.Value)})
	}
	check(c.producer.BeginTxn())
	check(c.producer.SendMessages(copies))
	check(c.producer.AddMessageToTxnWithGroupMetadata(batch[len(batch)-1], group, nil))
	check(end())
}
