# Regions with voters on both of two stores. With three replicas, these Regions become
# unavailable if both stores fail. For a complete check: ebb check prod -N 1,2 --lost
#
#   $ ebb region prod --arg a 1 --arg b 2 --jq "$(cat on-both-stores.jq)"
($a | tonumber) as $a | ($b | tonumber) as $b
| .regions[]
| [.peers[] | select((.role // 0) != 1) | .store_id] as $voters
| select(($voters | index($a)) != null and ($voters | index($b)) != null)
| .id
