# Versions in the cluster, with their stores. Several versions indicate an
# unfinished upgrade.
#
#   $ ebb store prod --jq "$(cat versions.jq)"
[.stores[].store | select(.state_name != "Tombstone")]
| group_by(.version)[]
| {version: .[0].version, stores: ([.[].id] | sort)}
