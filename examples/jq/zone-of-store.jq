# The zone of each store, as an object from store ID to zone: input for voters-per-zone.jq
# and voters-together.jq. For another label, replace "zone".
#
#   $ ebb store prod --arg label zone --jq "$(cat zone-of-store.jq)"
[.stores[].store
 | {key: "\(.id)", value: ([.labels[]? | select(.key == $label) | .value][0] // "")}]
| from_entries
