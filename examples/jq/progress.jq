# One line for each update of ebb watch or scale-in --wait, and one for the result. For a
# chat or a log.
#
#   $ ebb watch prod --timeout 3s --jq "$(cat progress.jq)"
if .type == "progress" then
  {time: .time[11:19], store: .store.store_id, left: .store.regions}
elif .type == "summary" then
  {result: .summary.result, exit_code: .summary.exit_code}
else
  empty
end
