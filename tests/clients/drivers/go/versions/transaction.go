package main

import (
	"log"
	"maps"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var transactionAPIs = []kmsg.Key{kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn, kmsg.EndTxn, kmsg.TxnOffsetCommit, kmsg.DescribeTransactions}

// beginTransaction returns the field values for a new transaction that includes the group.
func beginTransaction(brokers []string, id string, common map[string]any) map[string]any {
	values := maps.Clone(common)
	values["TransactionalID"], values["TransactionalIDs"], values["TransactionTimeoutMillis"] = id, []string{id}, int32(60_000)
	for _, broker := range brokers {
		if producer := call(broker, kmsg.InitProducerID, 0, values).(*kmsg.InitProducerIDResponse); producer.ErrorCode == 0 {
			values["ProducerID"], values["ProducerEpoch"] = producer.ProducerID, producer.ProducerEpoch
			call(broker, kmsg.AddOffsetsToTxn, 0, values)
			return values
		}
	}
	log.Fatalf("no node initialized the transactional id %s", id)
	return nil
}
