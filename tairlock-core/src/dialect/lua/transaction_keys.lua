-- The commands on each key. A proxy wants every key spelled out, so the client repeats the marked lines for each one.
local keys = {}
-- for each key
keys[#keys + 1] = {
  kind = function() local kind = redis.call('TYPE', KEYS[1]) return kind.ok or kind end,
  remove = function() redis.call('DEL', KEYS[1]) end,
  ttl = function() return redis.call('PTTL', KEYS[1]) end,
  left = function() return time_left(redis.pcall('PTTL', KEYS[1])) end,
  token = function() return redis.call('GET', KEYS[1]) end,
  permits = function(token) return redis.call('HGET', KEYS[1], token) end,
}
-- end for each key

-- Returns whether `reply` is an error other than that of a key of another type.
local function is_refusal(reply)
  return reply.err and not string.find(reply.err, 'WRONGTYPE', 1, true)
end

