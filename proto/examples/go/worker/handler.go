package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"go.opentelemetry.io/otel/trace"
	pb "orders/flotillapb"
)

// handle stands in for your code: it waits for the duration in the job, such as "3s".
// It must be idempotent, and return when ctx ends. An error retries the job, unless it wraps errReject.
func handle(ctx context.Context, job *pb.Delivery) error {
	log.Printf("%s: attempt %d in trace %s", job.Record.Key, job.DeliveryCount, trace.SpanContextFromContext(ctx).TraceID())
	duration, err := time.ParseDuration(string(job.Record.Value))
	if err != nil {
		return fmt.Errorf("%w: %v", errReject, err)
	}
	return sleep(ctx, duration)
}
