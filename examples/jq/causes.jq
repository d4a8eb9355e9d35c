# The causes that block a scale-in, the most serious first, with the number of blocked
# Regions and the next command. Causes that only limit the speed are omitted.
#
#   $ ebb diagnose prod --jq "$(cat causes.jq)"
.causes[]
| select(.blocked_regions > 0 or (.name == "low-space" and .result == "problem"))
| {name, blocked_regions, remediation}
