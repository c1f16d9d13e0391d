-- Where the pages and sections of earlier manuals are now. Released messages and other people's links still name them.
--
-- A row for a section wins over the row for its page. A section of a moved page that kept its heading needs no row.
-- contrib/site/hooks.py reads the rows too, so keep each in the form ["OLD"] = "NEW". Keep them sorted.

---@type table<string, string>
return {
  ["docs/agent.md"] = "docs/brokers/driver.md",
  ["docs/benchmarks.md#as-the-controller-of-a-fleet"] = "docs/benchmarks.md#sizing",
  ["docs/benchmarks.md#idle-workers"] = "docs/benchmarks.md#sizing",
  ["docs/policies/README.md#replay-an-incident"] = "docs/policies/simulate.md#replay-an-incident",
  ["docs/reference/balancing.md#the-leaders-of-a-topic"] = "docs/reference/balancing.md#goals",
  ["docs/reference/controller-benchmark.md"] = "docs/benchmarks.md#against-kafka-and-helix",
  ["docs/reference/goals.md#the-objects"] = "docs/reference/policy-fields.md#in-a-goal",
  ["docs/reference/kafka.md"] = "docs/kafka.md",
  ["docs/reference/kafka.md#the-script"] = "docs/kafka.md#replace-a-dead-broker",
  ["docs/reference/liveness.md#slow-writes"] = "docs/reference/policy-fields.md#the-evidence",
  ["docs/reference/liveness.md#the-evidence"] = "docs/reference/policy-fields.md#the-evidence",
  ["docs/reference/load.md#after-a-raft-election"] = "docs/reference/load.md#disk-space",
  ["docs/reference/load.md#noise"] = "docs/reference/load.md#smoothing",
  ["docs/reference/moves.md#endless-movement"] = "docs/operations/troubleshooting.md#endless_moves",
  ["docs/reference/moves.md#stalled-moves"] = "docs/reference/moves.md#supervision",
  ["docs/reference/policies.md#members"] = "docs/reference/policy-fields.md#members",
  ["docs/reference/policies.md#realistic-brokers"] = "docs/reference/policy-fields.md#realistic-brokers",
  ["docs/reference/policies.md#the-cluster-view"] = "docs/reference/policy-fields.md#the-cluster-view",
  ["docs/reference/policies.md#which-engine-runs-it"] = "docs/reference/policies.md#which-policy-is-active",
  ["docs/reference/protocol.md#finding-a-ready-server"] = "docs/reference/protocol.md#failover",
  ["docs/reference/rebalance-rules.md#what-a-rule-sees"] = "docs/reference/policy-fields.md#in-a-rule-of-the-rebalance",
  ["docs/reference/replay.md"] = "docs/policies/simulate.md#replay-an-incident",
  ["docs/reference/replay.md#on-the-server"] = "docs/policies/simulate.md#in-the-api",
  ["docs/reference/simulation.md"] = "docs/policies/simulate.md",
  ["docs/reference/simulation.md#on-the-leader"] = "docs/policies/simulate.md#in-the-api",
  ["docs/reference/simulation.md#scores"] = "docs/reference/policy-fields.md#a-score",
  ["docs/reference/simulation.md#the-report"] = "docs/reference/policy-fields.md#a-simulations-report",
  ["docs/reference/simulation.md#the-state"] = "docs/policies/simulate.md#in-the-api",
  ["docs/reference/worker-clients.md#test-your-own-worker"] = "docs/reference/workers.md#test-your-own-worker",
  ["docs/reference/worker-clients.md#work-without-a-lease"] = "docs/workers.md#what-is-guaranteed",
  ["docs/reference/workers.md#how-many-shards-move-at-once"] = "docs/reference/workers.md#planned-moves",
  ["docs/reference/workers.md#policies-and-shards"] = "docs/reference/workers.md#what-veena-does",
  ["docs/workers.md#keep-each-release-in-its-own-directory"] = "docs/reference/worker-clients.md#release-directories",
  ["docs/workers.md#use-go"] = "docs/workers.md#use-a-library",
  ["docs/workers.md#use-python"] = "docs/workers.md#use-a-library",
}
