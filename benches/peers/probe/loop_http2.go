// As much of HTTP/2 as one gRPC stream needs. Response headers are not decoded.

package main

import (
	"encoding/binary"
	"fmt"
)

const (
	frameData, frameHeaders, frameReset, frameSettings, framePing, frameGoAway, frameWindowUpdate = 0, 1, 3, 4, 6, 7, 8

	flagAck, flagEndStream, flagEndHeaders = 1, 1, 4

	frameHeaderBytes     = 9
	settingInitialWindow = 4
	defaultWindow        = 65535
	// Large enough for all responses of a run, so it is never replenished.
	receiveWindow = 1 << 30
	streamID      = 1
)

type http2 struct {
	producer *producer
	// received is called with the payload of each DATA frame.
	received func([]byte)
	// Bytes of the stream that wait for flow control.
	unsent                                        []byte
	connectionWindow, streamWindow, initialWindow int
}

// openIdle completes the handshake and responds to pings, but opens no stream.
func openIdle(p *producer) session { return openHTTP2(p) }

func openHTTP2(p *producer) *http2 {
	h := &http2{producer: p, connectionWindow: defaultWindow, streamWindow: defaultWindow, initialWindow: defaultWindow}
	p.connection.output = append(p.connection.output, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"...)
	h.frame(frameSettings, 0, 0, binary.BigEndian.AppendUint32([]byte{0, settingInitialWindow}, receiveWindow))
	h.frame(frameWindowUpdate, 0, 0, binary.BigEndian.AppendUint32(nil, receiveWindow))
	return h
}

func (h *http2) openStream(path string) {
	var block []byte
	for _, header := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":path", path},
		{":authority", h.producer.address}, {"content-type", "application/grpc"}, {"te", "trailers"}} {
		block = append(block, 0) // a literal that is not indexed
		for _, text := range header {
			block = append(append(block, byte(len(text))), text...)
		}
	}
	h.frame(frameHeaders, flagEndHeaders, streamID, block)
}

func (h *http2) send(data []byte) {
	h.unsent = append(h.unsent, data...)
	if n := min(len(h.unsent), h.connectionWindow, h.streamWindow); n > 0 {
		h.frame(frameData, 0, streamID, h.unsent[:n])
		h.unsent = append(h.unsent[:0], h.unsent[n:]...)
		h.connectionWindow -= n
		h.streamWindow -= n
	}
}

func (h *http2) receive(data []byte) int {
	rest := data
	for len(rest) >= frameHeaderBytes && h.producer.connection.fd >= 0 {
		end := frameHeaderBytes + int(binary.BigEndian.Uint32(rest)>>8)
		if len(rest) < end {
			break
		}
		h.handle(rest[3], rest[4], binary.BigEndian.Uint32(rest[5:]), rest[frameHeaderBytes:end])
		rest = rest[end:]
	}
	h.send(nil)
	return len(data) - len(rest)
}

func (h *http2) handle(kind, flags byte, stream uint32, payload []byte) {
	switch {
	case kind == frameData:
		h.received(payload)
	case kind == frameWindowUpdate && stream == 0:
		h.connectionWindow += int(binary.BigEndian.Uint32(payload))
	case kind == frameWindowUpdate:
		h.streamWindow += int(binary.BigEndian.Uint32(payload))
	case kind == frameSettings && flags&flagAck == 0:
		for ; len(payload) >= 6; payload = payload[6:] {
			if binary.BigEndian.Uint16(payload) == settingInitialWindow {
				window := int(binary.BigEndian.Uint32(payload[2:]))
				h.streamWindow += window - h.initialWindow
				h.initialWindow = window
			}
		}
		h.frame(frameSettings, flagAck, 0, nil)
		h.producer.established()
	case kind == framePing && flags&flagAck == 0:
		h.frame(framePing, flagAck, 0, payload)
	case kind == frameReset, kind == frameGoAway, kind == frameHeaders && flags&flagEndStream != 0:
		h.producer.fail(fmt.Errorf("the stream ended with a frame of type %d: %q", kind, payload))
	}
}

func (h *http2) frame(kind, flags byte, stream uint32, payload []byte) {
	c := h.producer.connection
	c.output = append(binary.BigEndian.AppendUint32(c.output, uint32(len(payload))<<8|uint32(kind)), flags)
	c.output = append(binary.BigEndian.AppendUint32(c.output, stream), payload...)
}
