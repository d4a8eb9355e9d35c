# The stores that lead the Regions of a store that is being scaled in. Leaders send the
# snapshots, so a store with many leaders limits the speed.
#
#   $ ebb region prod --store 4 --jq "$(cat senders.jq)"
reduce .regions[] as $r ({}; .["\($r.leader.store_id // 0)"] += 1)
| to_entries | sort_by(-.value, (.key | tonumber))[]
| {store: (.key | tonumber), leads: .value}
