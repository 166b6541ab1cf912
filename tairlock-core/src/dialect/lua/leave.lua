-- Removes a token from a plain lock and from its queue, and offers the free lock to the first waiter. `rest` is the rest of
-- `min_hold`, or '0'.
local RELEASED, RETAINED, RELEASED_WITH_GAP, HELD_BY_OTHER, MISSING = 1, 3, 4, 0, -1
-- The time for which the lock goes from waiter to waiter. Then it is free for a round trip, for programs that poll the key.
local MAX_RUN = 100000

-- Ends the holder's lease. The field `since` of the waiters is the first hand-over since the last gap.
local function release(lock)
  local since = tonumber(redis.pcall('HMGET', KEYS[3], 'since')[1])
  local has_gap = since and math.abs(lock.now - since) >= MAX_RUN
  lock.held = false
  if not has_gap then hand_over(lock) end
  if not lock.held then
    redis.call('DEL', KEYS[1])
    if since then redis.call('HDEL', KEYS[3], 'since') end
  elseif not since then
    redis.call('HSET', KEYS[3], 'since', to_text(lock.now))
    if redis.call('PTTL', KEYS[3]) < 0 then redis.call('PEXPIRE', KEYS[3], MAX_OFFER) end
  end
  return has_gap and RELEASED_WITH_GAP or RELEASED
end

local function main(token, rest)
  local lock = string_lock(redis.call('GET', KEYS[1]))
  local was_first = lock.held ~= token and redis.pcall('ZRANK', KEYS[2], token) == 0
  unqueue(token)
  if lock.held == token and rest == '0' then return release(lock) end
  if lock.held == token then
    redis.call('PEXPIRE', KEYS[1], rest)
    notify_first(lock)
    return RETAINED
  end
  if not lock.held then
    hand_over(lock)
    return MISSING
  end
  -- The next waiter must now watch the key.
  if was_first then notify_first(lock) end
  return HELD_BY_OTHER
end

return main(ARGV[1], ARGV[2])
