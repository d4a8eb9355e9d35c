# A cluster with TLS. If you name a tiup cluster (ebb display NAME), ebb uses the
# certificates that tiup generated. With -t FILE, pass them explicitly:
#
#   T=~/.tiup/storage/cluster/clusters/NAME/tls
#   ebb display -t tls.yaml --cacert $T/ca.crt --cert $T/client.crt --key $T/client.pem
global:
  user: tidb
  ssh_port: 22
  enable_tls: true # set when the cluster is deployed
  deploy_dir: /tidb-deploy
  data_dir: /tidb-data

pd_servers:
  - host: 10.0.1.1

tikv_servers:
  - host: 10.0.1.11
  - host: 10.0.1.12
  - host: 10.0.1.13
  - host: 10.0.1.14
