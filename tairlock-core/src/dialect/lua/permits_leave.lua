-- The rest of *leave* for permits: removes `token` from the lock and from its queue, and offers what is free.
if not lock and refusal.err then return refusal end
-- A holder is never in the queue.
if not (lock and lock.own) then unqueue(token) end
if not lock then return HELD_BY_OTHER end
if not lock.kind then
  -- The number of permits has ended with the key, and the caller's may be outdated. The first waiter brings its own.
  notify_first(lock)
  return MISSING
end
if not lock.own then
  hand_over(lock)
  return MISSING
end
remove_own(lock, token)
if rest ~= '0' then
  store_lease(lock, {token = token, count = lock.own.count, ttl = rest})
  notify_first(lock)
  return RETAINED
end
local used = lock.used
hand_over(lock)
-- An offer has stored the state already.
if lock.used == used then save(lock) end
return RELEASED
