package main

import (
	"bytes"
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	pb "peerprobe/contract"
)

func TestFetchCodecMatchesTheGeneratedDecoder(t *testing.T) {
	batches := []*pb.RecordBatch{
		{BaseOffset: 5, Body: &pb.RecordBatch_Records{Records: bytes.Repeat([]byte{7}, 40_000)}, SchemaId: proto.Int32(3)},
		{BaseOffset: 6, Body: &pb.RecordBatch_CompressedRecords{CompressedRecords: []byte("compressed")}},
	}
	want := &pb.FetchResponse{
		Partitions:     []*pb.FetchedPartition{{Topic: "orders", Batches: batches, NextOffset: 7}, {Topic: "empty"}},
		ThrottleTimeMs: 9,
	}
	data, err := proto.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	var got fetchResponse
	frames := mem.BufferSlice{mem.SliceBuffer(data[:16<<10]), mem.SliceBuffer(data[16<<10:])}
	if err := newFetchCodec().Unmarshal(frames, &got); err != nil || !proto.Equal(&got.FetchResponse, want) {
		t.Fatalf("the response differs; error: %v", err)
	}
	if err := newFetchCodec().Unmarshal(frames[:1], &fetchResponse{}); err == nil {
		t.Fatal("a truncated response was accepted")
	}
}
