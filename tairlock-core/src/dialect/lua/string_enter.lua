-- What `enter.lua` needs to know about a plain lock.
if not held then lock.used = 0 end

local function time_left()
  return redis.call('PTTL', KEYS[1])
end
