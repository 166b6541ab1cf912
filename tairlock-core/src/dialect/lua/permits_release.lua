-- The beginning of *leave* for permits: the release when nobody waits. `rest` is the rest of `min_hold`, or '0'.
local RELEASED, RETAINED, HELD_BY_OTHER, MISSING = 1, 3, 0, -1

local token, rest = ARGV[1], ARGV[2]
local lock, refusal = permits_lock(token)
if lock and lock.own and rest == '0' and redis.pcall('EXISTS', KEYS[2]) == 0 then
  -- The last holder's field is deleted with the key.
  if lock.used == lock.own.count then lock.used = 0 else remove_own(lock, token) end
  save(lock)
  return RELEASED
end
