# Both packages apply this file to a test node, which must skip its ACLs and quotas.
schemas:
  json:
    versions:
    - {format: json-schema, definition: '{"type": "object", "properties": {"cents": {"type": "integer"}}}'}
  avro:
    versions:
    - {format: avro, definition: '{"type": "record", "name": "Order", "fields": [{"name": "cents", "type": "int"}]}'}
  protobuf:
    versions:
    - {format: protobuf, definition: 'syntax = "proto3"; message Order { int32 cents = 1; }'}
topics:
  json-prefix: {partitions: 1, replication_factor: 3, schema_subject: json, schema_framing: prefix}
  avro-batch: {partitions: 1, schema_subject: avro}
  protobuf-prefix: {partitions: 1, schema_subject: protobuf, schema_framing: prefix}
queues:
  json: {topics: [json-prefix], workers: [billing]}
  avro: {topics: [avro-batch]}
  protobuf: {topics: [protobuf-prefix]}
acls:
- {principal: audit, resource: topic:avro-batch, allow: [read]}
quotas:
- {principal: audit, fetch: 5MiB}
