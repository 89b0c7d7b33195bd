package main

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/keepalive"

	pb "peerprobe/contract"
)

// One topic; the driver's partitions are the topic's. Written from the contract in proto/ and
// docs/reference/wire-protocol.md alone.
type flotillaDriver struct{ addresses []string }

func dialFlotilla(endpoint string) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()), grpcCredentials(),
		grpc.WithInitialWindowSize(4<<20), grpc.WithInitialConnWindowSize(16<<20),
		grpc.WithReadBufferSize(256<<10), grpc.WithWriteBufferSize(256<<10), experimental.WithBufferPool(buffers),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(32<<20)),
		grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: time.Second}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}))
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// routes says who leads which partition of one topic, and follows changes by the metadata watch.
type routes struct {
	d       *flotillaDriver
	topic   string
	ctx     context.Context
	cancel  context.CancelFunc
	mu      sync.Mutex
	leaders []*pb.Leader
	changed chan struct{} // closed at each change
	conns   map[string]*grpc.ClientConn
}

func (d *flotillaDriver) routes(topic string) *routes {
	ctx, cancel := context.WithCancel(context.Background())
	r := &routes{d: d, topic: topic, ctx: ctx, cancel: cancel, changed: make(chan struct{}), conns: map[string]*grpc.ClientConn{}}
	go r.watch()
	return r
}

// watch keeps one watch open, with another node when one goes.
func (r *routes) watch() {
	for i := 0; r.ctx.Err() == nil; i++ {
		r.follow(r.d.addresses[i%len(r.d.addresses)])
		pause(r.ctx, 10*time.Millisecond)
	}
}

func (r *routes) follow(endpoint string) {
	cc, err := dialFlotilla(endpoint)
	if err != nil {
		return
	}
	defer cc.Close()
	w, err := pb.NewClusterClient(cc).WatchMetadata(r.ctx, &pb.GetMetadataRequest{Topics: []string{r.topic}})
	if err != nil {
		return
	}
	for {
		m, err := w.Recv()
		if err != nil {
			return
		}
		for _, t := range m.Topics {
			if t.Topic == r.topic && !t.Deleted {
				for p, l := range t.Leaders {
					r.learn(p, l)
				}
			}
		}
	}
}

// learn takes what is newer than what is known.
func (r *routes) learn(part int, l *pb.Leader) {
	if l == nil || l.NodeId == 0 || l.Endpoint == "" {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.leaders) <= part {
		r.leaders = append(r.leaders, nil)
	}
	if o := r.leaders[part]; o == nil || l.LeaderEpoch > o.LeaderEpoch {
		r.leaders[part] = l
		close(r.changed)
		r.changed = make(chan struct{})
	}
}

// leader gives the partition's leader, if one is known, and what is closed at the next change.
func (r *routes) leader(part int) (*pb.Leader, chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if part < len(r.leaders) {
		return r.leaders[part], r.changed
	}
	return nil, r.changed
}

// conn is the connection for records to a node, shared by all partitions that it leads.
func (r *routes) conn(endpoint string) (*grpc.ClientConn, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if cc := r.conns[endpoint]; cc != nil {
		return cc, nil
	}
	cc, err := dialFlotilla(endpoint)
	if err == nil {
		r.conns[endpoint] = cc
	}
	return cc, err
}

func (r *routes) close() {
	r.cancel()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, cc := range r.conns {
		cc.Close()
	}
}
