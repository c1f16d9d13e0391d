-- Breaks "degraded": gives every leadership to the lowest id, even while another replica is down.
return { check = { spread = 1 }, plan = function(cluster)
  local intents = {}
  for _, m in ipairs(cluster:members{ status = "alive", draining = false }) do
    for a in cluster:copies(m.id) do
      if m.id < a.owner_id then
        intents[#intents + 1] = { topic = a.topic, partition = a.partition, leader = m.id }
      end
    end
  end
  return intents
end }
