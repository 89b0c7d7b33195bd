// A queue worker that uses only Pull and Settle. Put your own code in handler.go.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
	pb "orders/flotillapb"
)

const pullWait, callTimeout, retryDelay, settleTimeout = 2 * time.Second, 5 * time.Second, 200 * time.Millisecond, time.Minute

var (
	endpoints   = flag.String("endpoints", "127.0.0.1:7401", "the nodes, separated by commas")
	topic       = flag.String("topic", "orders", "the topic")
	group       = flag.String("group", "workers", "the queue group")
	concurrency = flag.Int("concurrency", 8, "the number of jobs that run at once")
	lease       = flag.Duration("lease", 30*time.Second, "the duration of each lease and extension")
	grace       = flag.Duration("grace", 25*time.Second, "how long running jobs may continue after SIGTERM")

	errReject    = errors.New("invalid job")
	errCancelled = errors.New("the job was cancelled")
	errLeaseLost = errors.New("the lease was lost")
	errShutdown  = errors.New("the worker is stopping")

	nodes   []pb.QueueClient
	current atomic.Uint32 // Selects the node that receives the calls.
)

func main() {
	flag.Parse()
	if *concurrency < 1 {
		log.Fatalf("-concurrency is %d, expected at least 1", *concurrency)
	}
	for endpoint := range strings.SplitSeq(*endpoints, ",") {
		large := grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(65 << 20)) // A topic can allow records of 64 MiB.
		conn, err := grpc.NewClient(endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()), large)
		if err != nil {
			log.Fatal(err)
		}
		nodes = append(nodes, pb.NewQueueClient(conn))
	}
	stopping, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	handlers, interrupt := context.WithCancelCause(context.Background())
	context.AfterFunc(stopping, func() {
		stop() // A second signal ends the process.
		log.Print("stopping")
		time.AfterFunc(*grace, func() { interrupt(errShutdown) })
	})
	var running sync.WaitGroup
	var failure error
	slots := make(chan struct{}, *concurrency)
	for {
		slots <- struct{}{} // Waits for a free slot. Only this loop takes slots, so it stays free.
		<-slots
		if stopping.Err() != nil {
			break
		}
		// A shutdown does not cancel the call, because a lost response costs each of its jobs an attempt.
		response, err := call(context.Background(), pullWait+callTimeout, pb.QueueClient.Pull, &pb.PullRequest{
			GroupId: *group, Topic: *topic, MaxRecords: int32(cap(slots) - len(slots)),
			MaxWaitMs: int32(pullWait.Milliseconds()), LeaseDuration: durationpb.New(*lease)})
		if isPermanent(err) {
			failure = err
			stop()
		}
		for _, warning := range response.GetWarnings() {
			log.Print(warning)
		}
		for _, job := range response.GetDeliveries() {
			slots <- struct{}{}
			running.Go(func() { process(handlers, job); <-slots })
		}
	}
	running.Wait()
	if failure != nil {
		log.Fatal(failure)
	}
}

// process runs the handler while it extends the lease, and then settles the job.
func process(handlers context.Context, job *pb.Delivery) {
	ctx, cancel := context.WithCancelCause(handlers)
	defer cancel(nil)
	extending, stopExtending := context.WithCancel(context.Background())
	go extend(extending, job, cancel)
	err := run(ctx, job)
	stopExtending()

	settlement := &pb.SettleRequest_Settlement{DeliveryId: job.DeliveryId, Outcome: pb.SettleRequest_OUTCOME_RETRY}
	switch {
	case err == nil:
		settlement.Outcome = pb.SettleRequest_OUTCOME_ACK
	case errors.Is(err, errReject):
		settlement.Outcome = pb.SettleRequest_OUTCOME_REJECT
	case context.Cause(ctx) == errShutdown:
		settlement.Outcome = pb.SettleRequest_OUTCOME_RELEASE
	}
	if err != nil {
		settlement.Reason = strings.ToValidUTF8(err.Error(), "?")
		log.Printf("%s: %v", job.Record.Key, err)
	}
	if _, err := settle(context.Background(), time.Now().Add(settleTimeout), settlement); err != nil {
		log.Printf("%s: %s may not have taken effect: %v", job.Record.Key, settlement.Outcome, err)
	}
}

// run calls the handler in the producer's trace. A panic fails only its job.
func run(ctx context.Context, job *pb.Delivery) (err error) {
	headers := propagation.MapCarrier{}
	for _, header := range job.Record.Headers {
		headers[header.Key] = string(header.Value)
	}
	ctx = propagation.TraceContext{}.Extract(ctx, headers)
	ctx, span := otel.Tracer("worker").Start(ctx, "process "+job.Topic, trace.WithSpanKind(trace.SpanKindConsumer))
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("panic: %v", value)
		}
		span.RecordError(err)
		span.End()
	}()
	return handle(ctx, job)
}

// extend renews the lease until ctx ends, also after a cancellation. It times the lease itself, because clocks differ.
func extend(ctx context.Context, job *pb.Delivery, cancel context.CancelCauseFunc) {
	extension := &pb.SettleRequest_Settlement{
		DeliveryId: job.DeliveryId, Outcome: pb.SettleRequest_OUTCOME_EXTEND, Delay: durationpb.New(*lease)}
	for renewed := time.Now(); sleep(ctx, time.Until(renewed.Add(*lease/3))) == nil; {
		expires := renewed.Add(*lease)
		renewed = time.Now()
		if result, err := settle(ctx, expires, extension); err != nil {
			cancel(fmt.Errorf("%w: %v", errLeaseLost, err))
			return
		} else if result.CancelRequested {
			cancel(errCancelled)
		}
	}
}

// settle retries a settlement until the cluster accepts or refuses it, or until the deadline.
func settle(ctx context.Context, deadline time.Time, settlement *pb.SettleRequest_Settlement) (*pb.SettleResult, error) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	request := &pb.SettleRequest{GroupId: *group, Settlements: []*pb.SettleRequest_Settlement{settlement}}
	for ctx.Err() == nil {
		response, err := call(ctx, min(callTimeout, *lease/4), pb.QueueClient.Settle, request)
		if isPermanent(err) {
			return nil, err
		}
		for _, result := range response.GetResults() {
			if result.Error == nil {
				return result, nil
			} else if result.Error.Action == pb.ErrorAction_ERROR_ACTION_FAIL {
				return nil, fmt.Errorf("%s: %s", result.Error.Reason, result.Error.Message)
			}
			current.Add(1) // This node may be cut off from the leader.
			sleep(ctx, retryDelay)
		}
	}
	return nil, ctx.Err()
}

// call makes one attempt. After a transient failure, it selects the next node and pauses.
func call[Request, Response any](ctx context.Context, timeout time.Duration,
	method func(pb.QueueClient, context.Context, Request, ...grpc.CallOption) (Response, error), request Request) (Response, error) {
	attempt, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	node := current.Load()
	response, err := method(nodes[node%uint32(len(nodes))], attempt, request)
	if err != nil && ctx.Err() == nil && !isPermanent(err) {
		log.Printf("trying the next node: %v", err)
		current.CompareAndSwap(node, node+1)
		sleep(ctx, retryDelay)
	}
	return response, err
}

func isPermanent(err error) bool {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return info.Metadata["action"] == "FAIL"
		}
	}
	return false
}

func sleep(ctx context.Context, duration time.Duration) error {
	select {
	case <-time.After(duration):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
