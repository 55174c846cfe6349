# A three-node Orama cluster, with optional Prometheus and Grafana.
#
#   export ORAMA_MASTER_KEY="$(openssl rand -base64 32)"
#   export ORAMA_ADMIN_TOKEN="$(openssl rand -hex 32)"
#   export ORAMA_CLUSTER_SECRET="$(openssl rand -hex 32)"
#   export ORAMA_METRICS_TOKEN="$(openssl rand -hex 32)"
#   docker compose -f deploy/compose.yaml up --build --detach
#   docker compose -f deploy/compose.yaml --profile metrics up --detach
#   ORAMA_API_URL=http://127.0.0.1:6001 orama cluster status
#
# The nodes listen on ports 6001, 6002 and 6003. Keep the master key: without it, the secrets on the volumes cannot be
# decrypted. To reuse the four variables at every `up`, put them in a .env file next to this file. All nodes run on
# one machine, so this demo survives the loss of a node but not of the machine.

name: orama

x-node: &node
  image: orama:0.4.0
  environment: &environment
    ORAMA_MASTER_KEY: "${ORAMA_MASTER_KEY:?is not set, see the top of deploy/compose.yaml}"
    ORAMA_ADMIN_TOKEN: "${ORAMA_ADMIN_TOKEN:?is not set, see the top of deploy/compose.yaml}"
    ORAMA_CLUSTER_SECRET: "${ORAMA_CLUSTER_SECRET:?is not set, see the top of deploy/compose.yaml}"
    ORAMA_METRICS_TOKEN: "${ORAMA_METRICS_TOKEN:-}"
    # This name resolves to the current addresses of all nodes.
    ORAMA_JOIN: dns:orama:4001
    ORAMA_BOOTSTRAP_EXPECT: "3"
    ORAMA_LOG: "${ORAMA_LOG:-info}"
    ORAMA_LOG_FORMAT: json
    ORAMA_DRAIN_TIMEOUT: 30s
  networks:
    default:
      aliases: [orama]
  # Must exceed the drain delay (5 s) plus the drain timeout, or running invocations are killed.
  stop_grace_period: 45s
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging:
    driver: json-file
    options:
      max-size: 50m
      max-file: "3"

services:
  n1:
    <<: *node
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      args:
        ORAMA_BUILD_COMMIT: "${ORAMA_BUILD_COMMIT:-unknown}"
    environment:
      <<: *environment
      ORAMA_NODE_NAME: n1
    ports: ["6001:6001"]
    volumes: ["n1:/var/lib/orama"]

  n2:
    <<: *node
    environment:
      <<: *environment
      ORAMA_NODE_NAME: n2
    ports: ["6002:6001"]
    volumes: ["n2:/var/lib/orama"]
    # Only sets the build and start order. The nodes discover each other.
    depends_on: [n1]

  n3:
    <<: *node
    environment:
      <<: *environment
      ORAMA_NODE_NAME: n3
    ports: ["6003:6001"]
    volumes: ["n3:/var/lib/orama"]
    depends_on: [n1]

  prometheus:
    profiles: [metrics]
    image: prom/prometheus:v3.5.0
    command:
      - --config.file=/etc/prometheus/prometheus.yaml
      - --storage.tsdb.retention.time=15d
    configs:
      - source: prometheus
        target: /etc/prometheus/prometheus.yaml
      - source: metrics-token
        target: /etc/prometheus/orama-token
    volumes:
      - ./prometheus/scrape.yaml:/etc/prometheus/scrape.yaml:ro
      - ./prometheus/rules.yaml:/etc/prometheus/rules.yaml:ro
      - prometheus:/prometheus
    ports:
      # Metrics reveal internal details, so listen on localhost only.
      - "127.0.0.1:9091:9090"
    restart: unless-stopped

  grafana:
    profiles: [metrics]
    image: grafana/grafana:12.1.0
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
    configs:
      - source: grafana-datasource
        target: /etc/grafana/provisioning/datasources/orama.yaml
      - source: grafana-dashboards
        target: /etc/grafana/provisioning/dashboards/orama.yaml
    volumes:
      - ./grafana:/etc/orama-dashboards:ro
      - grafana:/var/lib/grafana
    ports:
      - "127.0.0.1:3000:3000"
    restart: unless-stopped

configs:
  metrics-token:
    content: "${ORAMA_METRICS_TOKEN:-none}"
  prometheus:
    content: |
      scrape_config_files: [/etc/prometheus/scrape.yaml]
      rule_files: [/etc/prometheus/rules.yaml]
  grafana-datasource:
    content: |
      apiVersion: 1
      datasources:
        - name: Prometheus
          type: prometheus
          url: http://prometheus:9090
          isDefault: true
  grafana-dashboards:
    content: |
      apiVersion: 1
      providers:
        - name: orama
          options:
            path: /etc/orama-dashboards

volumes:
  n1: {}
  n2: {}
  n3: {}
  prometheus: {}
  grafana: {}
