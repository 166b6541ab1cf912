-- The middle of *enter* for permits: a writer becomes a reader. Any other caller goes on to `enter.lua`.
if lock.own then
  local reply = grant(lock, caller, 'ours', prolong)
  hand_over(lock)
  return reply
end

-- Nobody is told when the waiter that blocks the others has died, so they ask when its entry ends.
local function time_left(lock, blocked)
  if lock.used == 0 then return 0 end
  return math.max(math.ceil((math.min(lock.next_end, blocked and blocked.expires or math.huge) - lock.now) / 1000), 0)
end
