# Regions that have no leader in PD, with their keys and stores.
#
#   $ ebb region prod --jq "$(cat leaderless.jq)"
.regions[]
| select((.leader.store_id // 0) == 0)
| {id, start_key, end_key, stores: [.peers[].store_id]}
