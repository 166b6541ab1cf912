-- Returns the state and the holders of a lock with permits. With `deletes`, it ends their leases.
local function main(deletes)
  local state = redis.call('HGET', KEYS[1], 'state')
  -- The client has just found a key that is no string, but its last holder may have left since.
  if not state and redis.call('EXISTS', KEYS[1]) == 0 then return {'gone'} end
  -- Another program's hash may have a field of that name too, and is never deleted.
  if not state or not string.find(state, '^%w+ %d+ %d+ %d+') then return {} end
  local fields = redis.call('HGETALL', KEYS[1])
  -- A forced release is the way out of such a record, so it refuses none.
  if not deletes then
    if not string.find(state, '^%a+ %d+ %d+ %d+$') then return unreadable end
    for i = 1, #fields, 2 do
      if fields[i] ~= 'state' and not string.find(fields[i + 1], lease_pattern) then return unreadable end
    end
  end
  local time = redis.call('TIME')
  local waiting = redis.pcall('ZCARD', KEYS[2])
  if deletes then redis.call('DEL', KEYS[1]) end
  return {state, type(waiting) == 'number' and waiting or 0, time[1], time[2], fields}
end

return main(ARGV[1] == '1')
