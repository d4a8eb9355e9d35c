# The cluster at the start of a scenario: three PD members, and one TiKV store in each of three zones.
global:
  user: tidb
  deploy_dir: /deploy
  data_dir: /data
  enable_tls: $TLS

server_configs:
  pd:
    replication.location-labels: [zone, host]
    dashboard.enable-telemetry: false
    # Without merges and balancing, a new store stays empty until a scenario moves Regions.
    schedule.max-merge-region-size: 0
    schedule.max-merge-region-keys: 0
    schedule.region-schedule-limit: 0
    schedule.hot-region-schedule-limit: 0
    schedule.patrol-region-interval: 200ms
    # The leader keeps its lease on a busy machine.
    lease: 10
  tidb:
    log.level: warn
    split-table: false
  tikv:
    # All stores share a small machine.
    storage.reserve-space: 0MB
    storage.block-cache.capacity: 64MB
    raftstore.capacity: 20GB
    server.grpc-concurrency: 1
    readpool.unified.max-thread-count: 2
    rocksdb.max-open-files: 4000
    raftdb.max-open-files: 1000
    # PD learns the size of a small Region soon, and exactly. TiKV only estimates data that it has not flushed.
    rocksdb.defaultcf.write-buffer-size: 2MB
    rocksdb.defaultcf.prop-size-index-distance: 262144
    raftstore.region-split-check-diff: 256KB
    raftstore.split-region-check-tick-interval: 1s
    raftstore.pd-heartbeat-tick-interval: 10s

pd_servers:
  - host: $SUBNET.1
  - host: $SUBNET.2
  - host: $SUBNET.3

tidb_servers:
  - host: $SUBNET.1

monitoring_servers:
  - host: $SUBNET.2
    ng_port: -1
    additional_scrape_conf: {scrape_interval: 10m}

tikv_servers:
  - {host: $SUBNET.4, config: {server.labels: {zone: z1, host: host4}}}
  - {host: $SUBNET.5, config: {server.labels: {zone: z2, host: host5}}}
  - {host: $SUBNET.6, config: {server.labels: {zone: z3, host: host6}}}
