// Sends a record to the topic "orders", consumes it in a group, and works it as a job. Usage: orders HOST:PORT
package main

import (
	"context"
	"fmt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"io"
	pb "orders/flotillapb"
	"os"
)

func main() {
	conn := must(grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials())))
	ctx, messaging, queue := context.Background(), pb.NewMessagingClient(conn), pb.NewQueueClient(conn)
	must(messaging.Send(ctx, &pb.SendRequest{Topic: "orders", Records: []*pb.NewRecord{{Value: []byte("hello")}}}))

	stream := must(messaging.Subscribe(ctx)) // Recv returns the errors of the stream.
	stream.Send(&pb.SubscribeRequest{Open: &pb.Subscription{GroupId: "billing", Topics: []string{"orders"}}})
	for response, err := stream.Recv(); err != io.EOF; response, err = stream.Recv() {
		for _, record := range must(response, err).Records {
			fmt.Printf("consumed %s\n", record.Value)
			stream.Send(&pb.SubscribeRequest{AckIds: []int64{record.AckId}})
			stream.CloseSend() // Commits and leaves the group. A service would continue.
		}
	}
	for _, job := range must(queue.Pull(ctx, &pb.PullRequest{GroupId: "workers", Topic: "orders", MaxWaitMs: 5000})).Deliveries {
		fmt.Printf("worked %s\n", job.Record.Value)
		ack := &pb.SettleRequest_Settlement{DeliveryId: job.DeliveryId, Outcome: pb.SettleRequest_OUTCOME_ACK}
		must(queue.Settle(ctx, &pb.SettleRequest{GroupId: "workers", Settlements: []*pb.SettleRequest_Settlement{ack}}))
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
