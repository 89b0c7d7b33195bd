package main

import (
	"math/bits"
	"sync"
)

// bufferPool reuses buffers by power-of-two capacity. Unlike gRPC's default pool, it does not zero them.
type bufferPool [bits.UintSize]sync.Pool

var buffers = &bufferPool{}

func (p *bufferPool) Get(length int) *[]byte {
	class := bits.Len(uint(max(length, 1) - 1))
	buffer, ok := p[class].Get().(*[]byte)
	if !ok {
		buffer = new(make([]byte, 1<<class))
	}
	*buffer = (*buffer)[:length]
	return buffer
}

func (p *bufferPool) Put(buffer *[]byte) {
	p[bits.Len(uint(cap(*buffer)))-1].Put(buffer)
}
