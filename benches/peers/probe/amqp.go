// The driver for RabbitMQ. Each partition is a quorum queue, and a client connects to its leader.
// With routes, it is a topic exchange with one such queue for each route.

package main

import (
	"context"
	"errors"
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	amqpPrefetch = 2000
	// A consumer acknowledges this many records at once.
	amqpAckRecords = 200
)

type amqpDriver struct{ addresses []string }

// amqpClient has at most one connection per node, and one channel per queue.
type amqpClient struct {
	addresses   []string
	mu          sync.Mutex
	connections map[string]*amqp.Connection
	channels    map[int]*amqp.Channel
}

func (d *amqpDriver) client() *amqpClient {
	return &amqpClient{addresses: d.addresses, connections: map[string]*amqp.Connection{}, channels: map[int]*amqp.Channel{}}
}

func (c *amqpClient) channel(part int) *amqp.Channel {
	c.mu.Lock()
	defer c.mu.Unlock()
	var err error
	address := c.addresses[part%len(c.addresses)]
	if c.connections[address] == nil {
		c.connections[address], err = amqp.Dial("amqp://guest:guest@" + address + "/?heartbeat=60")
		die(err)
	}
	if c.channels[part] == nil {
		c.channels[part], err = c.connections[address].Channel()
		die(err)
		die(c.channels[part].Confirm(false))
	}
	return c.channels[part]
}

func (c *amqpClient) deliveries(part int, route string, prefetch int) <-chan amqp.Delivery {
	die(c.channel(part).Qos(prefetch, 0, false))
	deliveries, err := c.channel(part).Consume(routed(partName(part), "-", route), "", false, false, false, false, nil)
	die(err)
	return deliveries
}

func (c *amqpClient) close() {
	for _, connection := range c.connections {
		connection.Close()
	}
}

func (d *amqpDriver) Create() error {
	client := d.client()
	defer client.close()
	settings := amqp.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": replicas, "x-queue-leader-locator": "client-local"}
	for part := range *parts {
		channel, exchange := client.channel(part), partName(part)
		if *routeCount > 0 {
			die(channel.ExchangeDeclare(exchange, amqp.ExchangeTopic, true, false, false, false, nil))
		}
		for _, route := range allRoutes() {
			queue, err := channel.QueueDeclare(routed(exchange, "-", route), true, false, false, false, settings)
			if err == nil && route != "" {
				err = channel.QueueBind(queue.Name, route, exchange, false, nil)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *amqpDriver) Drop() error {
	client := d.client()
	defer client.close()
	for part := range *parts {
		for _, route := range allRoutes() {
			if _, err := client.channel(part).QueueDelete(routed(partName(part), "-", route), false, false, false); err != nil {
				return err
			}
		}
		if *routeCount > 0 {
			die(client.channel(part).ExchangeDelete(partName(part), false, false))
		}
	}
	return nil
}

// Leaders returns the nodes on which the queues were declared, which lead them until a failure.
func (d *amqpDriver) Leaders() (nodes []int, _ error) {
	for part := range *parts {
		nodes = append(nodes, part%len(d.addresses)+1)
	}
	return nodes, nil
}

// Producer pipelines its records, because AMQP has no batches. The server confirms several at once.
func (d *amqpDriver) Producer(bool) (Producer, error) { return d.client(), nil }

func (c *amqpClient) Send(part int, value []byte, done func(error)) {
	message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: value}
	exchange, key := "", partName(part)
	if route := routeOf(value); route != "" {
		exchange, key = key, route
	}
	confirmation, err := c.channel(part).PublishWithDeferredConfirm(exchange, key, false, false, message)
	die(err)
	go func() {
		if confirmation.Wait() {
			done(nil)
		} else {
			done(errors.New("the server has not confirmed a record"))
		}
	}()
}

// Consume deletes the records, so it needs no positions.
func (d *amqpDriver) Consume(ctx context.Context, _ []int64, handle Handler) error {
	client := d.client()
	defer client.close()
	var consumers sync.WaitGroup
	for part := range *parts {
		deliveries := client.deliveries(part, "", amqpPrefetch)
		consumers.Go(func() {
			for unacknowledged, last := 0, (amqp.Delivery{}); ctx.Err() == nil; {
				select {
				case <-ctx.Done():
				case last = <-deliveries:
					handle(part, 0, last.Body)
					unacknowledged++
				}
				if unacknowledged == amqpAckRecords || unacknowledged > 0 && ctx.Err() != nil {
					die(last.Ack(true))
					unacknowledged = 0
				}
			}
		})
	}
	consumers.Wait()
	return nil
}

// Work acknowledges the records that have arrived together with one request, as Flotilla's worker does.
func (d *amqpDriver) Work(route string, delivered, done func([]byte)) error {
	client := d.client()
	for part := range *parts {
		deliveries := client.deliveries(part, route, *held)
		go func() {
			for first := range deliveries {
				batch := gather(first, deliveries, *held)
				for _, delivery := range batch {
					delivered(delivery.Body)
				}
				die(batch[len(batch)-1].Ack(true))
				for _, delivery := range batch {
					done(delivery.Body)
				}
			}
		}()
	}
	return nil
}
