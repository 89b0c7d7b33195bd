// With -routes, a topic feeds several queues. Each record has the routing key of exactly one, and the workers are
// divided among them. A route of "" stands for the only queue of a topic without routing.

package main

import "fmt"

func routeAt(number uint64) string {
	if *routeCount == 0 {
		return ""
	}
	return fmt.Sprintf("r%d", number%uint64(*routeCount))
}

func routeOf(value []byte) string {
	if *routeCount == 0 {
		return ""
	}
	return routeAt(numberOf(value))
}

// allRoutes has one element for each queue.
func allRoutes() (all []string) {
	for number := range uint64(max(1, *routeCount)) {
		all = append(all, routeAt(number))
	}
	return all
}

// routed returns the name of the queue, consumer or subject of a route.
func routed(name, separator, route string) string {
	if route == "" {
		return name
	}
	return name + separator + route
}

// onlyRoute ends the process if a worker receives a record of another queue.
func onlyRoute(route string, delivered func([]byte)) func([]byte) {
	if route == "" {
		return delivered
	}
	return func(value []byte) {
		if routeOf(value) != route {
			die(fmt.Errorf("record %d was delivered to the queue of %s", numberOf(value), route))
		}
		delivered(value)
	}
}
