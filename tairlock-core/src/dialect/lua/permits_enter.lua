-- The rest of *enter* for permits: a writer becomes a reader, or `caller` takes its turn in the queue.

-- Nobody is told when the waiter that blocks the others has died, so they ask when its entry ends.
local function time_left(lock, blocked)
  if lock.used == 0 then return 0 end
  return math.max(math.ceil((math.min(lock.next_end, blocked and blocked.expires or math.huge) - lock.now) / 1000), 0)
end

if not lock.own then return enter(lock, caller, time_left) end
reply = claim(lock, caller, prolong)
hand_over(lock)
return reply
