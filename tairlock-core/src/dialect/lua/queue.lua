-- The queue of a lock, for every kind of lock: a sorted set of tokens, by time of arrival. The waiters are a hash of their
-- records, by token. KEYS are the lock, its queue, its waiters and its last fence. Times are in microseconds, and TTLs in
-- milliseconds.
--
-- A `lock` is a table with the server's time `now`, the numbers `used` and `capacity`, the flag `has_permits`, and the function
-- `store(lock, waiter)`, which stores the waiter's token for `waiter.ttl`.
--
-- Each call of a script creates all its functions again, and a cell for each outer variable that they use. So there are few
-- functions, and what needs none of these returns ahead of this file.

-- The most waiters that `hand_over` serves, and the most dead ones in a row that `first_waiter` removes. The next script goes on.
-- The loops nest, so a script that serves many readers can remove far more dead ones between them.
local MAX_STEPS = 1000

-- Removes a token that is in the queue. A server that refuses writes ends the script here, before any message. A full one
-- accepts all writes of a script that began with a removal.
local function remove_waiter(token)
  redis.call('ZREM', KEYS[2], token)
  redis.pcall('HDEL', KEYS[3], token)
end

-- Returns the first live waiter, and removes those ahead of it. The caller is alive, whatever its record says.
-- Returns false if nobody waits, and nil if there were too many to remove.
local function first_waiter(lock, caller)
  for _ = 1, MAX_STEPS do
    local token = redis.pcall('ZRANGE', KEYS[2], '0', '0')[1]
    if not token then return false end
    if caller and token == caller.token then return caller end
    local record = redis.pcall('HMGET', KEYS[3], token)[1]
    local waiter = parse_record(lock, token, record)
    if waiter then return waiter end
    remove_waiter(token)
  end
end

-- Serves the waiters in their order, for as long as they fit: the caller gets a lease, and the others get an offer. Returns the
-- reply to the caller if it was among them, and the waiter that does not fit.
local function hand_over(lock, caller)
  -- No offer is longer. A record with a longer time is that of a client which takes the message for its grant.
  local MAX_OFFER = 1000
  local reply
  for _ = 1, MAX_STEPS do
    local waiter = lock.used < lock.capacity and first_waiter(lock, caller)
    if not waiter then break end
    if lock.used + waiter.count > lock.capacity then return reply, waiter end
    remove_waiter(waiter.token)
    if waiter == caller then
      -- The TTL is that of the arguments. The record has the offer time, which a lease for the whole TTL would outlast.
      reply = grant(lock, caller, 'granted', lock.store)
    else
      -- If no fence can be issued, the claim fails with the reason.
      local _, fence = grant(lock, waiter, 'granted')
      local is_received = not waiter.channel or send_hint(waiter, fence and 'granted ' .. fence or 'granted 0')
      if is_received == nil and waiter.ttl + 0 > MAX_OFFER then break end
      if is_received ~= false then lock.store(lock, waiter) end
    end
  end
  return reply
end
