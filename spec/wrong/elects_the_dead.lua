--!veena 2
-- Breaks "targets": elects the last replica, whatever its state.

return { elect = function(_, a) return a.replicas[#a.replicas].id end }
