-- Removes a token from a plain lock and from its queue, and offers the free lock to the first waiter. `rest` is the rest of
-- `min_hold`, or '0'.
local RELEASED, RETAINED, RELEASED_WITH_GAP, HELD_BY_OTHER, MISSING = 1, 3, 4, 0, -1
-- The time for which the lock goes from waiter to waiter. Then it is free for a round trip, for programs that poll the key.
local MAX_RUN = 100000
-- The TTL of the waiters if they have no record left. It outlasts the longest offer.
local TTL_OF_SINCE = '1000'

local token, rest = ARGV[1], ARGV[2]
local held = redis.call('GET', KEYS[1])
if held == token and rest == '0' then
  -- The field `since` is the first hand-over since the last gap. A holder has a record only if its plain attempt was delayed
  -- until it had joined the queue.
  local fields = redis.pcall('HMGET', KEYS[3], 'since', token)
  if fields[2] then unqueue(token) end
  local since = tonumber(fields[1])
  local has_gap = since and (now - since >= MAX_RUN or since - now >= MAX_RUN)
  lock.used = 0
  if not has_gap then hand_over(lock) end
  if lock.used == 0 then
    redis.call('DEL', KEYS[1])
    if since then redis.call('HDEL', KEYS[3], 'since') end
  elseif not since then
    redis.call('HSET', KEYS[3], 'since', string.format('%.0f', now))
    if redis.call('PTTL', KEYS[3]) < 0 then redis.call('PEXPIRE', KEYS[3], TTL_OF_SINCE) end
  end
  return has_gap and RELEASED_WITH_GAP or RELEASED
end

local was_first = held ~= token and redis.pcall('ZRANK', KEYS[2], token) == 0
unqueue(token)
if held == token then
  redis.call('PEXPIRE', KEYS[1], rest)
  notify_first(lock)
  return RETAINED
end
if not held then
  lock.used = 0
  hand_over(lock)
  return MISSING
end
-- The next waiter must now watch the key.
if was_first then notify_first(lock) end
return HELD_BY_OTHER
