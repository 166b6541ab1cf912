-- The usual cases come first, before any function is defined.
local call, pcall = redis.call, redis.pcall
local lock, queue, waiters, last_fence = KEYS[1], KEYS[2], KEYS[3], KEYS[4]
local own, ttl, kept, mode, kind, capacity, count, lifetime, record = unpack(ARGV)
local enters, now, channel_at = true, nil, 109

local values = pcall('HMGET', lock, 'state', own)
-- If all permits are in use: the server's time, and the milliseconds until a lease may end.
local is_unused, full_at, full_for
if mode ~= 'refresh' and not values.err and not values[2] then
  local time = call('TIME')
  local started = time[1] * 1000000 + time[2]
  local used, next_end, is_current = 0, math.huge, true
  if values[1] then
    local kind_held, capacity_held
    kind_held, capacity_held, used, next_end = string.match(values[1], '^(%a+) (%d+) (%d+) (%d+)$')
    used, next_end = tonumber(used), tonumber(next_end)
    -- Leases may have ended, or the number of permits has changed.
    is_current = kind_held == kind and capacity_held == capacity and started < next_end
  end
  local free = is_current and capacity - used
  if free and free <= 0 then
    if mode == 'try' then return {'busy'} end
    full_at, full_for = time, math.ceil((next_end - started) / 1000)
  elseif free and free >= tonumber(count) and kept == '0' then
    is_unused = call('EXISTS', queue, values[1] and queue or lock) == 0
    if is_unused then
      local ends = started + ttl * 1000
      call('HSET', lock, 'state', string.format('%s %s %d %d', kind, capacity, used + count, math.min(ends, next_end)),
        own, string.format('%s %d', count, ends))
      if used == 0 or call('PTTL', lock) < tonumber(ttl) then call('PEXPIRE', lock, ttl) end
      return 1
    end
  end
end
