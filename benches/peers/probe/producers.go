package main

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

var (
	producers  = flag.Int("producers", 100, "number of producers, each with its own connections and one record in flight (producers)")
	serverPids = flag.String("server-pids", "", "comma-separated process ids whose CPU time is reported (producers)")
)

const (
	// Producers that connect at the same time. More would overflow the servers' listen queues.
	connectingMax = 16
	warmUp        = time.Second
	// The unit of the times in /proc/PID/stat (USER_HZ).
	ticksPerSecond = 100
)

// runProducers measures many independent producers that each send one record, wait for its acknowledgement, and
// continue with the next partition. Connecting and warming up are not measured.
func runProducers(d Driver, out map[string]any) {
	value := payload()
	all := connect(d, value)
	var latencies hist
	var acked, errs atomic.Int64
	var measuring, stopped atomic.Bool
	var running sync.WaitGroup
	for number, p := range all {
		running.Go(func() {
			result := make(chan error, 1)
			done := func(err error) { result <- err }
			for turn := number; !stopped.Load(); turn++ {
				sent := time.Now()
				p.Send(turn%*parts, value, done)
				if err := <-result; err != nil {
					errs.Add(1)
				} else if measuring.Load() {
					latencies.add(time.Since(sent))
					acked.Add(1)
				}
			}
		})
	}
	time.Sleep(warmUp)
	started, clientBefore, serversBefore := time.Now(), cpuSeconds("self"), cpuSeconds(*serverPids)
	measuring.Store(true)
	time.Sleep(time.Duration(*secs * float64(time.Second)))
	measuring.Store(false)
	elapsed := time.Since(started).Seconds()
	client, servers := cpuSeconds("self")-clientBefore, cpuSeconds(*serverPids)-serversBefore
	stopped.Store(true)
	running.Wait()
	count := float64(acked.Load())
	out["producers"], out["acked"], out["errors"], out["secs"] = *producers, acked.Load(), errs.Load(), elapsed
	out["msg_per_s"], out["MB_per_s"] = count/elapsed, count/elapsed*float64(*size)/1e6
	if count > 0 {
		out["client_us_per_record"], out["server_us_per_record"] = client/count*1e6, servers/count*1e6
	}
	latencies.pct(out)
}

// connect creates the producers and opens their connections.
func connect(d Driver, value []byte) []Producer {
	all := make([]Producer, *producers)
	slots := make(chan struct{}, connectingMax)
	var connecting sync.WaitGroup
	for number := range all {
		slots <- struct{}{}
		connecting.Go(func() {
			defer func() { <-slots }()
			p, err := d.Producer(*topic, *parts, false)
			die(err)
			prepare(p, value)
			all[number] = p
		})
	}
	connecting.Wait()
	return all
}

// prepare sends a record to every partition, which waits for its leader and opens the connection to it.
func prepare(p Producer, value []byte) {
	results := make(chan error, *parts)
	for part := range *parts {
		p.Send(part, value, func(err error) { results <- err })
	}
	for range *parts {
		die(<-results)
	}
}

// cpuSeconds returns the user and system time of the comma-separated processes.
func cpuSeconds(pids string) float64 {
	total := 0.0
	for _, pid := range strings.FieldsFunc(pids, func(r rune) bool { return r == ',' }) {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%s/stat", pid))
		die(err)
		// The command name may contain spaces, so the fields are counted from its end.
		fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
		for _, field := range fields[11:13] {
			ticks, err := strconv.ParseFloat(field, 64)
			die(err)
			total += ticks / ticksPerSecond
		}
	}
	return total
}
