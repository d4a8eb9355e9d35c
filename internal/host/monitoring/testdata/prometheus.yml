---
global:
  scrape_interval:     15s # 默认值
  evaluation_interval: 15s

scrape_configs:
  - job_name: "overwritten-nodes"
    static_configs:
    - targets:
      - '10.0.1.7:9100' # removed
      - '10.0.1.70:9100'
  - job_name: "tikv"
    honor_labels: true # don't overwrite job & instance labels
    static_configs:
    - targets:
      - '10.0.1.7:20180' # removed
      - '10.0.1.7:20181'
  - job_name: "tidb_port_probe"
    static_configs:
    - targets:
      - '10.0.1.7:20180' # removed
      labels:
        group: 'tikv'
  - job_name: "blackbox_exporter_10.0.1.7:9115_icmp" # removed
    static_configs: # removed
    - targets: # removed
      - '10.0.1.70' # removed

  # A comment on the next job.
  - job_name: "blackbox_exporter_10.0.1.70:9115_icmp"
    static_configs:
    - targets:
      - '10.0.1.7' # removed
      - '10.0.1.70'
  - job_name: "added by the operator"
    static_configs:
    - targets: ['10.0.1.7:9100']
