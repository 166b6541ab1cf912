-- The rest of *enter* for a plain lock: `caller` acquires it, or waits for it in the queue.

local function time_left()
  return redis.call('PTTL', KEYS[1])
end

return enter(string_lock(held), caller, time_left)
