-- Claims permits, acquires them, or waits for them in the queue. With `adopts`, the caller accepts the number of permits that
-- the lock has.

-- A late claim may follow an extension or a downgrade, so it neither shortens the lease nor raises its permits. A writer
-- becomes a reader by claiming one permit.
local function prolong(lock, caller)
  local own = lock.own
  remove_own(lock, caller.token)
  store_lease(lock, caller.token, math.min(caller.count, own.count), math.max(own.ends, lock.now + caller.ttl * 1000))
end

-- Nobody is told when the waiter that blocks the others has died, so they ask when its entry ends.
local function time_left(lock, blocked)
  if lock.used == 0 then return 0 end
  return math.max(math.ceil((math.min(lock.next_end, blocked and blocked.expires or math.huge) - lock.now) / 1000), 0)
end

local function main(caller, kind, capacity, adopts)
  local lock, refusal = permits_lock(caller.token)
  if not lock then return refusal end
  -- A holder keeps its permits when their number changes.
  if lock.own then
    local reply = claim(lock, caller, caller.mode ~= 'try' and prolong)
    if caller.mode ~= 'try' and caller.count < lock.own.count then hand_over(lock) end
    return reply
  end
  if not lock.kind then lock.kind, lock.capacity = kind, capacity end
  local has_other_number = lock.capacity ~= capacity and not adopts or lock.capacity < caller.count
  if lock.kind ~= kind or has_other_number then return {'kind', lock.kind .. ' ' .. to_text(lock.capacity)} end
  return enter(lock, caller, time_left)
end

return main(parse_caller(ARGV), ARGV[9], tonumber(ARGV[10]), ARGV[11] == '1')
