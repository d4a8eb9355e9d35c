# The smallest cluster in which a store can be scaled in: four TiKV stores for three
# replicas. With three stores, ebb scale-in refuses.
global:
  user: tidb # the SSH user; needs passwordless sudo
  ssh_port: 22
  deploy_dir: /tidb-deploy # each instance has a directory here, such as tikv-20160
  data_dir: /tidb-data

pd_servers:
  - host: 10.0.1.1

tidb_servers:
  - host: 10.0.1.5

tikv_servers:
  - host: 10.0.1.11
  - host: 10.0.1.12
  - host: 10.0.1.13
  - host: 10.0.1.14
