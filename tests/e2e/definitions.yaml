topics:
  '010':
    partitions: 1
    replication_factor: 1
    cleanup: compact
  emails:
    partitions: 1
    replication_factor: 1
  "no":
    partitions: 3
    replication_factor: 1
    retention: 1h
    labels:
      '1e3': 'null'
  totals:
    partitions: 1
    replication_factor: 1
    schema_subject: total
queues:
  billing:
    topics:
    - emails
    - "no"
    lease: 2m
    order: key
    filter: key == "a"
    max_rate: 50/s
  emails:
    max_attempts: 1
schedules:
  nightly:
    topic: "no"
    cron: 0 3 * * *
    zone: Europe/Berlin
    key: '010'
    value:
      base64: /w==
    headers:
    - key: priority
      value: '9'
    expire_after: 1h
    paused: true
schema_compatibility: forward
schemas:
  total:
    versions:
    - definition: '{"type": "record", "name": "Total", "fields": [{"name": "unit", "type": "Unit"}]}'
      format: avro
      references:
        Unit: unit@2
  unit:
    compatibility: full
    owner: sales
    versions:
    - definition: '"int"'
      format: avro
      labels:
        commit: '1e3'
    - definition: |
        {"type": "enum", "name": "Unit",
         "symbols": ["EUR"]}
      format: avro
acls:
- principal: billing
  resource: topic:no
  allow:
  - read
  - kafka:write
  deny:
  - delete
quotas:
- client_id: backfill
  produce: 1MiB
- principal: billing
  fetch: 5MiB
  requests: 100
