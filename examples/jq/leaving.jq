# The remaining Regions and leaders on stores that are being scaled in.
# null means "not known yet".
#
#   $ ebb display prod --jq "$(cat leaving.jq)"
.nodes[]
| select(.store.progress)
| {id, store: .store.id, regions: .store.regions, leaders: .store.leaders, eta_seconds: .store.progress.eta_seconds}
