# The remaining Regions and leaders on stores that are being scaled in.
# null means "not known yet".
#
#   $ ebb display prod --jq "$(cat leaving.jq)"
.nodes[]
| select(.store.leaving)
| {id, store: .store.id, regions: .store.regions, leaders: .store.leaders, eta_seconds: .store.leaving.eta_seconds}
