package advice

// FewerThanThreeReplicas is the warning for an operator who wants to shrink a healthy cluster below three TiKV stores.
// It deliberately has no command that lowers max-replicas.
const FewerThanThreeReplicas = "three replicas need three stores; with fewer than three replicas, one failure stops the cluster"
