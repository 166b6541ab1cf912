-- A plain lock as a `lock` of the queue: a string with the token of its holder. It counts as held until the script knows better.
local lock = {now = now, used = 1, capacity = 1, store = function(lock, waiter)
  redis.call('SET', KEYS[1], waiter.token, 'PX', waiter.ttl)
  lock.used = 1
end}
