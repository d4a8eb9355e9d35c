# The remaining Regions and leaders on stores that are being scaled in.
# null means "not known yet".
#
#   $ ebb display prod --jq "$(cat leaving.jq)"
.nodes[]
| select(.store.progress)
| {id, store: .store.store_id, regions: .store.regions, leaders: .store.leaders, time_left_ns: .store.progress.time_left_ns}
