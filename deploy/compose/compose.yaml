# Three nodes, two fronts and their monitoring on one machine. Start it with ./up (docs/deployment/containers.md).
name: strongroom

x-strongroom: &strongroom
  image: ${STRONGROOM_IMAGE:-strongroom:0.13.0}
  user: ${STRONGROOM_USER:?start with ./up}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits: { memlock: 8388608, core: 0 }

x-server: &server
  <<: *strongroom
  restart: unless-stopped
  stop_grace_period: 30s
  logging: { driver: local }
  # A sealed node is not ready, but nothing is wrong with its container.
  healthcheck: { test: [CMD, strongroom, health, --live], interval: 2s, start_period: 60s }

x-node: &node
  <<: *server
  command: [server, --config, node.toml, --listen-monitor, "0.0.0.0:7402", --set, backup.directory=/backups, --set, audit.directory=/backups]

x-front: &front
  <<: *server
  command: [front, --config, front.toml]

x-monitoring: &monitoring
  restart: unless-stopped
  logging: { driver: local }

services:
  node-1:
    <<: *node
    volumes: [./state/node-1:/var/lib/strongroom, ./state/backups:/backups]
  node-2:
    <<: *node
    volumes: [./state/node-2:/var/lib/strongroom, ./state/backups:/backups]
  node-3:
    <<: *node
    volumes: [./state/node-3:/var/lib/strongroom, ./state/backups:/backups]
  front-1:
    <<: *front
    volumes: [./state/front-1:/var/lib/strongroom:ro]
    ports: ["127.0.0.1:7400:7400"]
  front-2:
    <<: *front
    volumes: [./state/front-2:/var/lib/strongroom:ro]
    ports: ["127.0.0.1:7410:7400"]

  # The command line: ./strongroom
  cli:
    <<: *strongroom
    profiles: [cli]
    volumes: [./state/operator:/var/lib/strongroom]
    tmpfs: [/tmp]
    healthcheck: { disable: true }
    # Shares pass through it.
    logging: { driver: none }
    environment:
      STRONGROOM_CLIENT_CONFIG: pki/client.toml
      STRONGROOM_TOKEN_FILE:

  prometheus:
    <<: *monitoring
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.16.0}
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus]
    volumes: [./prometheus.yml:/etc/prometheus/prometheus.yml:ro, ../prometheus:/rules:ro, prometheus:/prometheus]
    ports: ["127.0.0.1:9090:9090"]
  alertmanager:
    <<: *monitoring
    image: ${ALERTMANAGER_IMAGE:-prom/alertmanager:v0.35.0}
    command: [--config.file=/etc/alertmanager/alertmanager.yml, --storage.path=/alertmanager, --cluster.listen-address=]
    volumes: [./alertmanager.yml:/etc/alertmanager/alertmanager.yml:ro, alertmanager:/alertmanager]
    ports: ["127.0.0.1:9093:9093"]
  grafana:
    <<: *monitoring
    profiles: [grafana]
    image: ${GRAFANA_IMAGE:-grafana/grafana:13.2.3}
    environment: { GF_AUTH_ANONYMOUS_ENABLED: "true", GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true" }
    volumes: [./grafana:/etc/grafana/provisioning:ro, ../grafana:/dashboards:ro]
    ports: ["127.0.0.1:3000:3000"]

volumes:
  prometheus:
  alertmanager:
