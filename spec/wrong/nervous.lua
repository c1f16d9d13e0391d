--!veena 2
-- rest: it follows every report, so noise keeps a partition moving.

return { plan = function(cluster)
  local a, members = cluster:assignment("t001", 0), cluster:members()
  local to = a and a.stats and not a.target_id and members[math.floor(a.stats.rate) % #members + 1].id
  for _, r in ipairs(to and a.replicas or {}) do
    to = not r.coming and r.id ~= to and to
  end
  return { to and to ~= a.owner_id and { topic = "t001", partition = 0, to = to,
    from = a.replicas and (a.replicas[1].id == a.owner_id and a.replicas[2] or a.replicas[1]).id } or nil }
end }
