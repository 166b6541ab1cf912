-- What *leave* does to the queue, for every kind of lock.

-- Removes a token that may be in the queue. Another program may have values of its own at these keys.
local function unqueue(token)
  if redis.pcall('ZREM', KEYS[2], token) == 1 then redis.pcall('HDEL', KEYS[3], token) end
end

-- Tells the first waiter to enter again.
local function notify_first(lock)
  for _ = 1, MAX_STEPS do
    local waiter = first_waiter(lock)
    if not waiter or not waiter.channel or send_hint(waiter, 'enter') ~= false then return end
    remove_waiter(waiter.token)
  end
end
