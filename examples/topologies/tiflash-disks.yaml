# TiFlash on several disks. ebb prune deletes its files in the directories listed here, and nothing in their
# parents such as /nvme1.
global:
  user: tidb
  ssh_port: 22
  deploy_dir: /tidb-deploy
  data_dir: /tidb-data

pd_servers:
  - host: 10.0.1.1

tikv_servers:
  - host: 10.0.1.11
  - host: 10.0.1.12
  - host: 10.0.1.13

tiflash_servers:
  # TiFlash 4.0.9 and later. These replace data_dir.
  - host: 10.0.1.21
    config:
      storage.latest.dir: [/nvme1/tiflash]
      storage.main.dir: [/nvme1/tiflash, /hdd1/tiflash, /hdd2/tiflash]
  # The older form: a list in data_dir.
  - host: 10.0.1.22
    data_dir: /hdd1/tiflash,/hdd2/tiflash
