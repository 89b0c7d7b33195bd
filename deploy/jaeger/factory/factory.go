// Package factory replaces Jaeger's internal/storage/v1/factory during the build; see ../build.
//
// The query server imports that package for one type. The original links every storage backend, including the clients
// of Elasticsearch, Kafka and Cassandra, which are more than half of the query server's source code.
package factory

import "github.com/jaegertracing/jaeger/internal/storage/v1/api/spanstore"

// ArchiveStorage is the only declaration that the query server refers to. This build has no archive.
type ArchiveStorage struct {
	Reader spanstore.Reader
	Writer spanstore.Writer
}
