package main

import (
	"context"
	"crypto/rand"
	"fmt"

	"google.golang.org/grpc"

	pb "peerprobe/contract"
)

type receiveStream = grpc.BidiStreamingClient[pb.ReceiveRequest, pb.ReceiveResponse]

// Work opens one Queue.Receive stream per partition. It does not follow leader changes.
func (d *flotillaDriver) Work(route string, delivered, done func([]byte)) error {
	r, member, group := d.routes(*topic), newUUID(), routed("workers-of-"+*topic, "-", route)
	opening, cancel := context.WithTimeout(r.ctx, stallTimeout)
	defer cancel()
	for part := range *parts {
		open := &pb.ReceiveRequest_Open{GroupId: group, MemberId: member, ReportGroup: true,
			Partitions: []*pb.TopicPartition{{Topic: *topic, Partition: int32(part)}}, Credit: &pb.Credit{Records: int64(*held)}}
		var stream receiveStream
		err := r.at(opening, part, func(_ context.Context, cc *grpc.ClientConn, _ *pb.Leader) (err error) {
			if stream, err = pb.NewQueueClient(cc).Receive(r.ctx); err != nil {
				return err
			}
			if err = stream.Send(&pb.ReceiveRequest{Request: &pb.ReceiveRequest_Open_{Open: open}}); err != nil {
				return err
			}
			_, err = stream.Recv() // the group's state
			return err
		})
		if err != nil {
			return err
		}
		go func() { die(acknowledgeAll(stream, group, *held, delivered, done)) }()
	}
	return nil
}

// acknowledgeAll settles the deliveries until the stream fails.
func acknowledgeAll(stream receiveStream, group string, held int, delivered, done func([]byte)) error {
	var unconfirmed [][]byte
	usedCredit := 0
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		settle := &pb.SettleRequest{GroupId: group}
		for _, delivery := range response.GetDeliveries().GetDeliveries() {
			delivered(delivery.Record.Value)
			unconfirmed = append(unconfirmed, delivery.Record.Value)
			settle.Settlements = append(settle.Settlements,
				&pb.SettleRequest_Settlement{DeliveryId: delivery.DeliveryId, Outcome: pb.SettleRequest_OUTCOME_ACK})
		}
		// The next Recv reports a failed Send.
		if len(settle.Settlements) > 0 {
			stream.Send(&pb.ReceiveRequest{Request: &pb.ReceiveRequest_Settle{Settle: settle}})
		}
		for _, result := range response.GetSettled().GetResults() {
			if result.Error != nil {
				return fmt.Errorf("settle: %v: %s", result.Error.Reason, result.Error.Message)
			}
			done(unconfirmed[0])
			unconfirmed = unconfirmed[1:]
		}
		// An acknowledged job frees its slot, as in the libraries.
		usedCredit += len(settle.Settlements)
		if usedCredit > held/2 {
			stream.Send(&pb.ReceiveRequest{Request: &pb.ReceiveRequest_Credit{Credit: &pb.Credit{Records: int64(usedCredit)}}})
			usedCredit = 0
		}
	}
}

func newUUID() string {
	var b [16]byte
	rand.Read(b[:])
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}
