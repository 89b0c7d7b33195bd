// Log.Produce with idempotent batches of one record. The field numbers are those of proto/flotilla/v1.

package main

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

const (
	grpcPrefixBytes  = 5
	requestTimeoutMs = 10_000
)

// Encoding buffers, which all producers share.
var scratch struct{ record, body, batch, request, checked []byte }

type produceStream struct {
	*http2
	responses []byte
}

func openProduce(p *producer) session {
	s := &produceStream{http2: openHTTP2(p)}
	s.received = s.receiveResponses
	s.openStream("/flotilla.v1.Log/Produce")
	return s
}

func (s *produceStream) send(value []byte) {
	p := s.producer
	timestamp := uint64(p.sentAt.UnixMilli())
	scratch.record = appendBytes(scratch.record[:0], 4, value)
	scratch.body = appendBytes(scratch.body[:0], 1, scratch.record)

	batch := appendNumber(scratch.batch[:0], 3, 1) // record_count
	batch = appendNumber(batch, 4, timestamp)
	batch = appendNumber(batch, 5, p.id)
	batch = appendNumber(batch, 6, 0) // producer_epoch
	batch = appendNumber(batch, 7, p.sequence)
	batch = binary.LittleEndian.AppendUint32(append(batch, 10<<3|5), singleChecksum(p, timestamp, scratch.body))
	scratch.batch = appendBytes(batch, 11, scratch.body)

	request := append(scratch.request[:0], make([]byte, grpcPrefixBytes)...)
	request = appendNumber(request, 1, p.sequence+1) // correlation_id
	request = appendBytes(request, 2, *topic)
	request = appendNumber(request, 3, uint64(p.partition))
	request = appendBytes(request, 4, scratch.batch)
	scratch.request = appendNumber(request, 6, requestTimeoutMs)
	binary.BigEndian.PutUint32(scratch.request[1:], uint32(len(scratch.request)-grpcPrefixBytes))
	s.http2.send(scratch.request)
}

// singleChecksum computes RecordBatch.crc32c for a batch of one record.
func singleChecksum(p *producer, timestamp uint64, body []byte) uint32 {
	fields := binary.LittleEndian.AppendUint32(scratch.checked[:0], 1)
	for _, field := range [...]uint64{timestamp, p.id, 0, p.sequence} {
		fields = binary.LittleEndian.AppendUint64(fields, field)
	}
	scratch.checked = append(fields, 0, 0, 0xff, 0xff, 0xff, 0xff) // no transaction, compression or schema
	return crc32.Update(crc32.Checksum(scratch.checked, castagnoli), castagnoli, body)
}

func (s *produceStream) receiveResponses(data []byte) {
	s.responses = append(s.responses, data...)
	if len(s.responses) < grpcPrefixBytes || len(s.responses) < grpcPrefixBytes+int(binary.BigEndian.Uint32(s.responses[1:])) {
		return
	}
	failure := bytesField(s.responses[grpcPrefixBytes:], 2)
	s.responses = s.responses[:0]
	if len(failure) == 0 {
		s.producer.acknowledged()
		return
	}
	if leader := bytesField(bytesField(failure, 5), 2); len(leader) > 0 {
		s.producer.address = string(leader)
	}
	s.producer.fail(fmt.Errorf("produce failed: %s", bytesField(failure, 3)))
}

func appendNumber(message []byte, field byte, value uint64) []byte {
	return binary.AppendUvarint(append(message, field<<3), value)
}

func appendBytes[T string | []byte](message []byte, field byte, value T) []byte {
	return append(binary.AppendUvarint(append(message, field<<3|2), uint64(len(value))), value...)
}

// bytesField returns a length-delimited field of a message that has no fixed-width fields, or nil.
func bytesField(message []byte, field uint64) []byte {
	for len(message) > 0 {
		tag, tagBytes := binary.Uvarint(message)
		value, valueBytes := binary.Uvarint(message[tagBytes:])
		message = message[tagBytes+valueBytes:]
		if tag&7 == 2 {
			if tag>>3 == field {
				return message[:value]
			}
			message = message[value:]
		}
	}
	return nil
}
