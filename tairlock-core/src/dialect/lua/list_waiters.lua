-- Reads the first `limit` entries of the queue. Returns the number of those behind them, and then for each live waiter its
-- token, the time since its arrival, and its permits.
local function main(limit)
  local entries = redis.call('ZRANGE', KEYS[2], '0', string.format('%.0f', limit - 1), 'WITHSCORES')
  local count = redis.call('ZCARD', KEYS[2])
  -- In Lua 5.4, a quotient is a float, and a score may be one. Dragonfly would send them as doubles.
  local reply = {count - math.floor(#entries / 2)}
  if count == 0 then return reply end
  local time = redis.call('TIME')
  local now = time[1] * 1000000 + time[2]
  local plain, with_permits = {now = now}, {now = now, has_permits = true}
  for i = 1, #entries, 2 do
    local token = entries[i]
    local record = redis.pcall('HMGET', KEYS[3], token)[1]
    local waiter = parse_record(plain, token, record) or parse_record(with_permits, token, record)
    if waiter then
      reply[#reply + 1] = token
      reply[#reply + 1] = math.floor(now - entries[i + 1])
      reply[#reply + 1] = waiter.count
    end
  end
  return reply
end

return main(tonumber(ARGV[1]))
