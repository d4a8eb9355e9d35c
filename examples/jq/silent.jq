# Stores that have sent no heartbeat for 20 seconds. The normal interval is 10 seconds.
#
#   $ ebb display prod --jq "$(cat silent.jq)"
.nodes[]
| select(.store.heartbeat_age_ns > 20e9)
| {id, store: .store.store_id, state: .store.state, silent_seconds: (.store.heartbeat_age_ns / 1e9 | floor)}
