-- The end of *enter*, for a caller whose token is not stored: a holder in the queue would be offered the lock, and the offer
-- time would cut its lease. `time_left(lock, blocked)` is the time until the lock may be free without a release.
local rank
if mode == 'refresh' then
  -- A late refresh must not take the lock for a caller that has left.
  rank = redis.pcall('ZRANK', KEYS[2], caller.token)
  if not rank then return 'gone' end
elseif lock.used + caller.count <= lock.capacity and first_waiter(lock, caller) == false then
  return (grant(lock, caller, 'granted', lock.store))
elseif mode == 'try' then
  return 'busy'
end

-- Joining the digits costs less than formatting `now`.
local now_text = time[1] .. string.sub('00000' .. time[2], -6)
if arrival == '0' or arrival + 0 >= now then arrival = now_text end
local added = rank or redis.pcall('ZADD', KEYS[2], 'NX', arrival, caller.token)
if type(added) == 'table' then return string.find(added.err, 'WRONGTYPE', 1, true) and 'queue' or added end
local stored = redis.pcall('HSET', KEYS[3], caller.token, now_text .. behind_time)
if type(stored) == 'table' then
  if not rank and added == 1 then redis.call('ZREM', KEYS[2], caller.token) end
  return string.find(stored.err, 'WRONGTYPE', 1, true) and 'waiters' or stored
end
if redis.call('PTTL', KEYS[2]) < lifetime + 0 then
  redis.call('PEXPIRE', KEYS[2], lifetime * 2)
  redis.call('PEXPIRE', KEYS[3], lifetime * 2)
end

local granted, blocked
if lock.used < lock.capacity then
  granted, blocked = hand_over(lock, caller)
  if granted then return granted end
  rank = nil
end
rank = rank or redis.call('ZRANK', KEYS[2], caller.token)
return {'queued', rank, time_left(lock, blocked), now}
