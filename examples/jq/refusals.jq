# Why stores cannot be scaled in, and the fix. Prints nothing if all checks pass.
#
#   $ ebb check prod -N 1,2,3 --jq "$(cat refusals.jq)"
.scale_in.findings[]
| select(.result == "problem" or .result == "inconclusive")
| {check: .name, summary, fix: .remediation}
