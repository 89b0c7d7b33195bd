// The load that compares SQS with Flotilla's HTTP API. Each client sends a batch of jobs, and then receives and deletes as many.
// SQS has no binary bodies, so both APIs get the values as base64 text.

package main

import (
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"
)

type job struct {
	handle string
	value  []byte
}

// A jobAPI makes one request per call. The topic and its queue group have the same name.
type jobAPI interface {
	send(values [][]byte) error
	receive(limit int) ([]job, error)
	remove(jobs []job) error
}

func openCycle(driver *httpDriver, verified *audit) func(*slice) {
	var queue struct{ QueueUrl string }
	die(sqsJobs{httpClient: driver.client()}.call("CreateQueue", object{"QueueName": *topic}, &queue))
	clients := make([]jobAPI, *producers)
	for number := range clients {
		if client := driver.client(); *driverName == "sqs" {
			clients[number] = sqsJobs{client, queue.QueueUrl}
		} else {
			clients[number] = httpJobs{client}
		}
	}
	return func(s *slice) {
		var pending sync.WaitGroup
		for _, client := range clients {
			pending.Go(func() {
				for s.claim(time.Now()) {
					runCycle(s, client, verified)
				}
			})
		}
		await(&pending, time.Until(s.deadline)+stallTimeout)
	}
}

func runCycle(s *slice, client jobAPI, verified *audit) {
	started, values := time.Now(), make([][]byte, *held)
	for index := range values {
		values[index] = verified.ledger.next(nil)
	}
	die(client.send(values))
	for missing := *held; missing > 0; {
		jobs, err := client.receive(missing)
		die(err)
		if missing -= len(jobs); len(jobs) > 0 {
			die(client.remove(jobs))
		}
		verified.mu.Lock()
		for _, each := range jobs {
			die(verified.add(each.value))
			s.complete(started)
		}
		verified.mu.Unlock()
	}
}

type httpJobs struct{ *httpClient }

func (c httpJobs) send(values [][]byte) error {
	records := mapped(values, func(value []byte) object { return object{"value": value} })
	return c.post("topics/"+*topic+"/records", object{"records": records}, &struct{}{})
}

func (c httpJobs) receive(limit int) ([]job, error) { return c.pull(*topic, limit) }
func (c httpJobs) remove(jobs []job) error          { return c.settle(*topic, jobs) }

type sqsJobs struct {
	*httpClient
	url string
}

func (c sqsJobs) send(values [][]byte) error {
	return c.submit("SendMessage", mapped(values, func(value []byte) object { return object{"MessageBody": value} }))
}

func (c sqsJobs) receive(limit int) ([]job, error) {
	type message struct {
		ReceiptHandle string
		Body          []byte
	}
	var received struct{ Messages []message }
	err := c.call("ReceiveMessage", object{"QueueUrl": c.url, "MaxNumberOfMessages": limit, "WaitTimeSeconds": 20}, &received)
	return mapped(received.Messages, func(each message) job { return job{each.ReceiptHandle, each.Body} }), err
}

func (c sqsJobs) remove(jobs []job) error {
	return c.submit("DeleteMessage", mapped(jobs, func(each job) object { return object{"ReceiptHandle": each.handle} }))
}

// submit uses the action's batch form for more than one entry.
func (c sqsJobs) submit(action string, entries []object) error {
	body := entries[0]
	if len(entries) > 1 {
		for index, entry := range entries {
			entry["Id"] = strconv.Itoa(index)
		}
		action, body = action+"Batch", object{"Entries": entries}
	}
	body["QueueUrl"] = c.url
	var result struct{ Failed []object }
	if err := c.call(action, body, &result); err != nil || len(result.Failed) == 0 {
		return err
	}
	return fmt.Errorf("%s: %v", action, result.Failed)
}

func (c sqsJobs) call(action string, body object, result any) error {
	return c.exchange("/", http.Header{"Content-Type": {"application/x-amz-json-1.0"}, "X-Amz-Target": {"AmazonSQS." + action}}, body, result)
}

func mapped[From, To any](items []From, convert func(From) To) []To {
	converted := make([]To, len(items))
	for index, item := range items {
		converted[index] = convert(item)
	}
	return converted
}
