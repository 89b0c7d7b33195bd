// The load generator of all benchmarks, with a driver for each server. It also contains the floor and the delaying proxy.
//
// A load connects once, prints "ready", and responds to each line of standard input with a line of JSON:
//
//	run RECORDS SECONDS   sends until either limit is reached, and waits for all acknowledgements
//	verify                reads what was sent since the last verify, and fails if a record is missing or has changed
//	read                  reads and verifies the whole topic
//
// Any error ends the process, as does the end of standard input.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"
)

// A Producer's Send is asynchronous. It calls done once, with the acknowledgement or an error.
type Producer interface {
	Send(part int, value []byte, done func(error))
}

type Driver interface {
	Producer(batching bool) (Producer, error)
	// Consume passes on the records of each partition, starting at its position in from, until ctx ends.
	Consume(ctx context.Context, from []int64, handle Handler) error
}

// A Handler receives a record and the position that follows it. The value is valid only during the call.
type Handler func(part int, next int64, value []byte)

// Admin is implemented for the other servers. Flotilla's topics are managed with its CLI.
type Admin interface {
	Create() error
	Drop() error
	// Leaders returns the number of the node that leads each partition, starting at 1.
	Leaders() ([]int, error)
}

const (
	replicas = 3
	// The longest time without an acknowledgement or a consumed record.
	stallTimeout = 2 * time.Minute
	// With -failover, the time after which a client sends an unacknowledged record again.
	failoverTimeout = time.Second
)

var (
	driverName = flag.String("driver", "flotilla", "flotilla, http, sqs, kafka, nats, amqp or floor")
	urls       = flag.String("urls", "", "comma-separated addresses of the nodes")
	topic      = flag.String("topic", "load", "name of the topic")
	parts      = flag.Int("parts", 1, "number of partitions, streams or queues")
	mode       = flag.String("mode", "batched", "a load: batched, unbatched, paced, backlog, cycle or idle; or create, drop, leaders, stored or acls")
	size       = flag.Int("size", recordBytes, "bytes per value")
	window     = flag.Int("window", 1000, "records in flight per partition (batched)")
	producers  = flag.Int("producers", 1, "number of connections (unbatched, cycle, idle)")
	leaders    = flag.String("leaders", "", "comma-separated PARTITION=ADDRESS, which selects the event loop (unbatched, idle)")
	rate       = flag.Int("rate", 100, "records per second (paced)")
	workers    = flag.Int("workers", 0, "number of queue workers, which complete the records")
	routeCount = flag.Int("routes", 0, "number of queues that each select one routing key (flotilla, nats, amqp)")
	held       = flag.Int("held", 40, "maximum records that a worker has and has not yet acknowledged; the size of a batch (cycle)")
	until      = flag.String("until", "ack", "the event at a worker that completes a record: delivery or ack")
	failover   = flag.Bool("failover", false, "retry after errors and after a short timeout")
	fetchBytes = flag.Int("fetch-bytes", 1<<20, "maximum bytes per partition and fetch (kafka, flotilla)")
)

func main() {
	if len(os.Args) > 1 {
		if run := map[string]func([]string){"floor": runFloor, "proxy": runProxy}[os.Args[1]]; run != nil {
			run(os.Args[2:])
		}
	}
	flag.Parse()
	addresses := strings.Split(*urls, ",")
	driver, isKnown := map[string]Driver{"flotilla": &flotillaDriver{addresses}, "kafka": &kafkaDriver{addresses},
		"nats": &natsDriver{addresses}, "amqp": &amqpDriver{addresses: addresses},
		"http": &httpDriver{addresses: addresses}, "sqs": &httpDriver{addresses: addresses}, "floor": nil}[*driverName]
	if !isKnown || *size < headerBytes || min(*parts, *window, *producers, *rate) < 1 || *routeCount < 0 {
		die(fmt.Errorf("unknown driver, or a number is too small; see -help"))
	}
	switch *mode {
	case "create":
		die(supporting[Admin](driver).Create())
	case "drop":
		die(supporting[Admin](driver).Drop())
	case "leaders":
		respond(supporting[Admin](driver).Leaders())
	case "stored":
		respond(supporting[*kafkaDriver](driver).stored())
	case "acls":
		respond(createACLs(addresses).Seconds(), nil)
	default:
		serve(driver)
	}
}

func serve(driver Driver) {
	records := newLedger()
	verified := newAudit(records)
	run := openLoad(driver, records, verified)
	fmt.Println("ready")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var count int64
		var seconds float64
		switch line := lines.Text(); line {
		case "verify":
			respond(verified.read(driver))
		case "read":
			respond(newAudit(records).read(driver))
		default:
			_, err := fmt.Sscanf(line, "run %d %g", &count, &seconds)
			die(err)
			s := newSlice(count, time.Duration(seconds*float64(time.Second)))
			run(s)
			respond(s.report(), nil)
		}
	}
}

func supporting[T any](driver Driver) T {
	capable, ok := driver.(T)
	if !ok {
		die(fmt.Errorf("the driver %s does not support these options", *driverName))
	}
	return capable
}

func respond(result any, err error) {
	die(err)
	die(json.NewEncoder(os.Stdout).Encode(result))
}

func die(err error) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "probe (%s): %v\n", *driverName, err)
		os.Exit(1)
	}
}

// partName is the stream or queue that takes the place of a partition.
func partName(part int) string { return fmt.Sprintf("%s-%d", *topic, part) }
