# A single Jaeger instance with in-memory storage, for tests, the demo and local use:
#
#     jaeger --config deploy/jaeger/memory.yaml
#
# Environment variables set the listen addresses, so that several instances can run on one machine.
service:
  extensions: [jaeger_storage, jaeger_query]
  pipelines:
    traces:
      receivers: [otlp]
      exporters: [jaeger_storage_exporter]
  telemetry:
    # Disabled because Jaeger's own metrics would need another port.
    metrics:
      level: none
    logs:
      level: info

extensions:
  jaeger_storage:
    backends:
      newest:
        memory:
          # The oldest traces are evicted first.
          max_traces: 100000
  jaeger_query:
    storage:
      traces: newest
    ui:
      # Directory with the UI files, for a build that does not embed them. Empty for a released Jaeger.
      assets_path: "${env:JAEGER_PAGE_FILES:-}"
    # The UI and the HTTP query API.
    http:
      endpoint: "${env:JAEGER_HOST:-127.0.0.1}:${env:JAEGER_PAGE_PORT:-16686}"
    grpc:
      endpoint: "${env:JAEGER_HOST:-127.0.0.1}:${env:JAEGER_QUERY_PORT:-16685}"

receivers:
  otlp:
    protocols:
      # Set `telemetry.traces.endpoint` of each node to this address.
      grpc:
        endpoint: "${env:JAEGER_HOST:-127.0.0.1}:${env:JAEGER_OTLP_PORT:-4317}"
      # For the protocol http/protobuf.
      http:
        endpoint: "${env:JAEGER_HOST:-127.0.0.1}:${env:JAEGER_OTLP_HTTP_PORT:-4318}"

exporters:
  jaeger_storage_exporter:
    trace_storage: newest
