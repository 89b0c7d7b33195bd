// A queue worker on the AWS SDK, which takes the endpoint, the CA and the token from the environment. Usage: worker QUEUE
package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
)

// handle stands in for your code. It must be idempotent, and return within the queue's lease.
func handle(job types.Message) error {
	header := func(name string) string { return aws.ToString(job.MessageAttributes[name].StringValue) }
	log.Println(header("routing-key"), *job.Body, header("traceparent"))
	return nil
}

func main() {
	ctx := context.Background()
	client := sqs.NewFromConfig(must(config.LoadDefaultConfig(ctx)))
	queue := must(client.GetQueueUrl(ctx, &sqs.GetQueueUrlInput{QueueName: &os.Args[1]})).QueueUrl
	request := &sqs.ReceiveMessageInput{QueueUrl: queue, WaitTimeSeconds: 20, MessageAttributeNames: []string{"routing-key", "traceparent"}}
	for {
		response, err := client.ReceiveMessage(ctx, request)
		if err != nil {
			log.Print(err)
			time.Sleep(time.Second)
			continue
		}
		for _, job := range response.Messages {
			if err = handle(job); err == nil {
				_, err = client.DeleteMessage(ctx, &sqs.DeleteMessageInput{QueueUrl: queue, ReceiptHandle: job.ReceiptHandle})
			}
			if err != nil {
				log.Print(err) // The job returns when its lease expires.
			}
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
