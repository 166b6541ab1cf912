-- Claims a plain lock, acquires it, or waits for it in the queue.

-- A late claim may follow an extension, and must not shorten it.
local function prolong(_, caller)
  local left = redis.call('PTTL', KEYS[1])
  redis.call('PEXPIRE', KEYS[1], to_text(math.max(left, tonumber(caller.ttl))))
end

local function time_left()
  return redis.call('PTTL', KEYS[1])
end

local function main(caller)
  local lock = string_lock()
  if lock.held == caller.token then return claim(lock, caller, prolong) end
  return enter(lock, caller, time_left)
end

return main(parse_caller(ARGV))
