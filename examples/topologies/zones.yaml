# Three zones with two hosts each. With isolation-level, PD never places two replicas of a
# Region in one zone. So the cluster survives the loss of a zone, but the last store of a
# zone cannot be scaled in.
#
#   ebb check -t zones.yaml --zone zone=az-1          refused: az-1 cannot be scaled in
#   ebb check -t zones.yaml --zone zone=az-1 --lost   passes: all Regions survive without az-1
global:
  user: tidb
  ssh_port: 22
  deploy_dir: /tidb-deploy
  data_dir: /tidb-data

server_configs:
  pd:
    replication.max-replicas: 3
    # From largest to smallest. Every store needs all of these labels.
    replication.location-labels: [zone, host]
    replication.isolation-level: zone

pd_servers:
  - host: 10.0.1.1
  - host: 10.0.2.2
  - host: 10.0.3.3

tikv_servers:
  - host: 10.0.1.11
    config:
      server.labels: { zone: az-1, host: kv-11 }
  - host: 10.0.1.12
    config:
      server.labels: { zone: az-1, host: kv-12 }
  - host: 10.0.2.21
    config:
      server.labels: { zone: az-2, host: kv-21 }
  - host: 10.0.2.22
    config:
      server.labels: { zone: az-2, host: kv-22 }
  - host: 10.0.3.31
    config:
      server.labels: { zone: az-3, host: kv-31 }
  - host: 10.0.3.32
    config:
      server.labels: { zone: az-3, host: kv-32 }
