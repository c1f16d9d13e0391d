--!veena 2
-- Breaks "answers": requests about members have no topic.

return { admit = function(_, request) return request.topic:sub(1, 4) ~= "pay." end }
