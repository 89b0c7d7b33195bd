# Three nodes, Jaeger, Prometheus and Grafana on this machine:
#
#     INIT=1 docker compose -f deploy/compose/compose.yaml up -d --build   # the first time
#     docker compose -f deploy/compose/compose.yaml up -d                  # later
#     export FLOTILLA_ENDPOINTS=127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403
#
# Kafka bootstrap servers: 127.0.0.1:7701,127.0.0.1:7702,127.0.0.1:7703 on this host, and
# node-1:9092,node-2:9092,node-3:9092 in containers on the network flotilla_default.
# Console: http://127.0.0.1:7801/console/
# Grafana: http://127.0.0.1:3000, Jaeger: http://127.0.0.1:16686, Prometheus: http://127.0.0.1:9090.
# Ports are published on loopback only. `down -v` also deletes the records; the next start then needs INIT=1 again.
name: flotilla

x-node: &node
  image: ${FLOTILLA_IMAGE:-flotilla}
  build:
    context: ../..
    dockerfile: deploy/docker/Dockerfile
    args:
      # The commit that --version reports.
      FLOTILLA_BUILD_COMMIT: "${FLOTILLA_BUILD_COMMIT:-}"
  restart: unless-stopped
  # Time to finish requests in flight, transfer leadership and close the store.
  stop_grace_period: 30s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    nofile: 65536
    core: 0

# The other services run as unprivileged users in their images and need no further privileges either.
x-least: &least
  restart: unless-stopped
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  node-1:
    <<: *node
    hostname: node-1
    environment:
      INIT: "${INIT:-}"
      FLOTILLA_NODE_ID: "1"
      FLOTILLA_LISTEN__CLIENT: "0.0.0.0:7401"
      FLOTILLA_LISTEN__KAFKA: "0.0.0.0:7701,containers=0.0.0.0:9092"
      FLOTILLA_KAFKA__ADVERTISE: "containers=node-1:9092"
    ports: ["127.0.0.1:7401:7401", "127.0.0.1:7601:7601", "127.0.0.1:7701:7701", "127.0.0.1:7801:7801"]
    volumes: ["./node.toml:/etc/flotilla/node.toml:ro", "node-1:/var/lib/flotilla"]
  node-2:
    <<: *node
    hostname: node-2
    environment:
      INIT: "${INIT:-}"
      FLOTILLA_NODE_ID: "2"
      FLOTILLA_LISTEN__CLIENT: "0.0.0.0:7402"
      FLOTILLA_LISTEN__KAFKA: "0.0.0.0:7702,containers=0.0.0.0:9092"
      FLOTILLA_KAFKA__ADVERTISE: "containers=node-2:9092"
    ports: ["127.0.0.1:7402:7402", "127.0.0.1:7602:7601", "127.0.0.1:7702:7702", "127.0.0.1:7802:7801"]
    volumes: ["./node.toml:/etc/flotilla/node.toml:ro", "node-2:/var/lib/flotilla"]
  node-3:
    <<: *node
    hostname: node-3
    environment:
      INIT: "${INIT:-}"
      FLOTILLA_NODE_ID: "3"
      FLOTILLA_LISTEN__CLIENT: "0.0.0.0:7403"
      FLOTILLA_LISTEN__KAFKA: "0.0.0.0:7703,containers=0.0.0.0:9092"
      FLOTILLA_KAFKA__ADVERTISE: "containers=node-3:9092"
    ports: ["127.0.0.1:7403:7403", "127.0.0.1:7603:7601", "127.0.0.1:7703:7703", "127.0.0.1:7803:7801"]
    volumes: ["./node.toml:/etc/flotilla/node.toml:ro", "node-3:/var/lib/flotilla"]

  jaeger:
    <<: *least
    image: ${JAEGER_IMAGE:-jaegertracing/jaeger:2.16.0}
    environment:
      # Disables the traces of Jaeger's own queries.
      OTEL_TRACES_SAMPLER: always_off
    ports: ["127.0.0.1:16686:16686", "127.0.0.1:4317:4317"]

  prometheus:
    <<: *least
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    command: ["--config.file=/etc/prometheus/prometheus.yml", "--enable-feature=exemplar-storage"]
    ports: ["127.0.0.1:9090:9090"]
    volumes: ["../prometheus:/etc/prometheus:ro", "prometheus:/prometheus"]

  grafana:
    <<: *least
    image: ${GRAFANA_IMAGE:-grafana/grafana:12.2.0}
    environment:
      # Read-only access for any client that can reach the loopback port.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      # Otherwise, admin:admin works in the Authorization header.
      GF_AUTH_BASIC_ENABLED: "false"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ../grafana/provisioning:/etc/grafana/provisioning:ro
      - ../grafana/dashboards:/var/lib/grafana/dashboards:ro
      - grafana:/var/lib/grafana

volumes:
  node-1:
  node-2:
  node-3:
  prometheus:
  grafana:
