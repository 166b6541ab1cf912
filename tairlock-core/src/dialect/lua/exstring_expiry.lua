local function clock_in_millis()
  local time = redis.pcall('TIME')
  return time[1] and time[1] * 1000 + math.floor(time[2] / 1000)
end

-- Returns the value's TTL, and the time at which it expires if that is known. Before Redis 7.2 the clock advances during a
-- script, so the sum is exact only if the clock shows the same millisecond before and after. Otherwise it is too early.
local function read_expiry(read_ttl)
  local before, left
  for _ = 1, 3 do
    before = clock_in_millis()
    left = read_ttl()
    if left < 0 or before == clock_in_millis() then break end
  end
  if left < 0 then return end
  return string.format('%.0f', left), before and string.format('%.0f', before + left)
end

-- Sets the expiry that a write has removed, and returns whether this user may. It is set as a time: with the TTL, each write
-- could add a millisecond, and a value that is written often would never expire. KEEPTTL loses the expiry on replicas.
local function restore_expiry(at)
  return at and type(redis.pcall('PEXPIREAT', KEYS[1], at)) == 'number'
end

