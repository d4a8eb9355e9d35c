# Regions with fewer voters than max-replicas. PD adds the missing voters automatically.
# If the list does not shrink within minutes, PD is unable to add them.
#
# Dead voters are counted. ebb diagnose lists the Regions that have lost their majority.
#
#   $ ebb region prod --arg want 3 --jq "$(cat short-of-voters.jq)"
($want | tonumber) as $want
| .regions[]
| [.peers[] | select((.role // 0) != 1)] as $voters
| select(($voters | length) < $want)
| {id, stores: [$voters[].store_id]}
