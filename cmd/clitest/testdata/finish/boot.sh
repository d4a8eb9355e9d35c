# Process 1 of a sandbox. It builds a root directory in memory at $1, and ends with its standard input.
set -e
mount -t tmpfs root "$1"
cd "$1"
mkdir -p dev etc/systemd/system home/tidb mnt proc run tools

for dir in usr bin sbin lib lib64 etc/alternatives; do
  if [ -L "/$dir" ]; then
    cp -P "/$dir" "$dir"
  elif [ -d "/$dir" ]; then
    mkdir "$dir"
    mount --bind -o ro "/$dir" "$dir"
  fi
done

[ ! -e /etc/ld.so.cache ] || cp /etc/ld.so.cache etc # programs start faster
: >dev/null
mount --bind /dev/null dev/null
mount -t proc proc proc

# Each read of /proc/net/tcp scans the whole table of connections. Since Linux 6.1, a new namespace can have a small one.
{ echo 128 >/proc/sys/net/ipv4/tcp_child_ehash_entries; } 2>/dev/null || :

# wait also reaps the orphans.
exec unshare -n chroot . sh -c 'exec 3<&0; read -r _ <&3 & echo ready; wait'
