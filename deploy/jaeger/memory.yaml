# One Jaeger that keeps traces in memory, for tests, the demonstration and a look on one machine:
#
#     jaeger --config deploy/jaeger/memory.yaml
#
# Where it listens comes from the environment, so that many can run beside each other.
service:
  extensions: [jaeger_storage, jaeger_query]
  pipelines:
    traces:
      receivers: [otlp]
      exporters: [jaeger_storage_exporter]
  telemetry:
    # Its own figures would listen on a port of their own.
    metrics:
      level: none
    logs:
      level: info

extensions:
  jaeger_storage:
    backends:
      newest:
        memory:
          # The oldest give way.
          max_traces: 100000
  jaeger_query:
    storage:
      traces: newest
    ui:
      # Directory with the UI files, for a build that does not embed them. Empty for a released Jaeger.
      assets_path: "${env:JAEGER_PAGE_FILES:-}"
    # The page, and what it asks.
    http:
      endpoint: "${env:JAEGER_HOST:-127.0.0.1}:${env:JAEGER_PAGE_PORT:-16686}"
    grpc:
      endpoint: "${env:JAEGER_HOST:-127.0.0.1}:${env:JAEGER_QUERY_PORT:-16685}"

receivers:
  otlp:
    protocols:
      # What `telemetry.traces.endpoint` of a node names.
      grpc:
        endpoint: "${env:JAEGER_HOST:-127.0.0.1}:${env:JAEGER_OTLP_PORT:-4317}"

exporters:
  jaeger_storage_exporter:
    trace_storage: newest
