-- A plain lock as a `lock` of the queue: a string with the token of its holder, `lock.held`.
local function is_held(lock)
  return lock.held
end

local function is_free(lock)
  return not lock.held
end

local function store_token(lock, waiter)
  redis.call('SET', KEYS[1], waiter.token, 'PX', waiter.ttl)
  lock.held = waiter.token
end

local function string_lock(held)
  return {held = held, now = server_time(), has_permits = false, is_full = is_held, fits = is_free, grant = store_token}
end
