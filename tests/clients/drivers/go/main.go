// The drivers of franz-go, sarama and kafka-go. The first argument selects the library; tests/clients/clients.py describes the rest.
package main

import (
	"fmt"
	"iter"
	"log"
	"os"
	"strings"
	"time"

	"github.com/IBM/sarama"
)

type driver interface {
	produce(codec string, rows iter.Seq[row]) []int64
	consume(offset, count int64)
	member(m membership)
	offset(timestamp int64) int64
	transact(id string, timeout time.Duration)
	copy(m membership, output string)
}

type target struct {
	brokers []string
	topic   string
}

func main() {
	to := target{strings.Split(os.Args[2], ","), os.Args[3]}
	if os.Args[1] == "kafka-go" && os.Args[4] == "consume" {
		segmentioConsume(to, number(os.Args[5]), number(os.Args[6]))
		return
	}
	if os.Args[1] == "kafka-go" && os.Args[4] == "member" {
		segmentioMember(to, membership{os.Args[5], os.Args[6], os.Args[7]})
		return
	}
	client := map[string]driver{"franz-go": franzDriver(to), "sarama": saramaDriver(to)}[os.Args[1]]
	switch command, arguments := os.Args[4], os.Args[5:]; command {
	case "produce":
		for _, offset := range client.produce(arguments[0], readRows) {
			fmt.Println(offset)
		}
	case "admin":
		client.(saramaDriver).admin(arguments[0])
	case "consume":
		client.consume(number(arguments[0]), number(arguments[1]))
	case "member":
		client.member(membership{arguments[0], arguments[1], arguments[2]})
	case "share":
		client.(franzDriver).share(arguments[0], arguments[1])
	case "offset":
		fmt.Println(client.offset(number(arguments[0])))
	case "transact":
		client.transact(arguments[0], time.Duration(number(arguments[1]))*time.Millisecond)
	case "copy":
		client.copy(membership{arguments[0], arguments[1], "eager"}, arguments[2])
	default:
		log.Fatalf("unknown command %s", command)
	}
}

func check(err error) {
	if failures, ok := err.(sarama.ProducerErrors); ok {
		err = failures[0] // The message of the list has only its length.
	}
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
