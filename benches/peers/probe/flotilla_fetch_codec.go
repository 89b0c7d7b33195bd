package main

import (
	"fmt"

	"google.golang.org/grpc/encoding"
	protocodec "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "peerprobe/contract"
)

// Field numbers on the path from a FetchResponse to its record bodies.
const (
	partitionsField protowire.Number = 1
	batchesField    protowire.Number = 7
	recordsField    protowire.Number = 11
)

// fetchResponse is a response whose record bodies refer to a pooled buffer. They are valid until it is freed.
type fetchResponse struct {
	pb.FetchResponse
	buffer mem.Buffer
}

// fetchCodec decodes a fetchResponse without allocating or copying its bodies, as the Kafka driver's library does.
type fetchCodec struct{ encoding.CodecV2 }

func newFetchCodec() fetchCodec { return fetchCodec{encoding.GetCodecV2(protocodec.Name)} }

func (fetchCodec) Unmarshal(data mem.BufferSlice, v any) error {
	response, ok := v.(*fetchResponse)
	if !ok {
		return fmt.Errorf("cannot decode a fetch response into %T", v)
	}
	response.buffer = data.MaterializeToBuffer(buffers)
	return decode(response.buffer.ReadOnlyData(), &response.FetchResponse, partitionsField, func(data []byte) error {
		partition := &pb.FetchedPartition{}
		response.Partitions = append(response.Partitions, partition)
		return decode(data, partition, batchesField, func(data []byte) error {
			batch := &pb.RecordBatch{}
			partition.Batches = append(partition.Batches, batch)
			return decode(data, batch, recordsField, func(body []byte) error {
				batch.Body = &pb.RecordBatch_Records{Records: body}
				return nil
			})
		})
	})
}

// decode merges data into message, except that it passes each value of the length-delimited field to handle.
func decode(data []byte, message proto.Message, field protowire.Number, handle func([]byte) error) error {
	var others []byte
	for len(data) > 0 {
		number, kind, length := protowire.ConsumeField(data)
		if length < 0 {
			return protowire.ParseError(length)
		}
		if number == field && kind == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(data[protowire.SizeTag(field):length])
			if err := handle(value); err != nil {
				return err
			}
		} else {
			others = append(others, data[:length]...)
		}
		data = data[length:]
	}
	return proto.UnmarshalOptions{Merge: true}.Unmarshal(others, message)
}
