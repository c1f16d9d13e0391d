--!veena 2
-- Breaks "leaders": always waits for the old leader.

return { elect = function() return nil, "it may come back" end }
