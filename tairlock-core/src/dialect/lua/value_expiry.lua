-- Sets the expiry after a write, and returns `reply`. An error must tell the client that the write was executed.
local function with_expiry(expiry, reply)
  local set
  if expiry == 'persist' then
    set = redis.pcall('PERSIST', KEYS[1])
  elseif expiry ~= 'keep' and expiry ~= 'unstated' then
    set = redis.pcall('PEXPIRE', KEYS[1], expiry)
  end
  if type(set) ~= 'table' then return reply end
  return {err = 'NOEXPIRY the value was written without its expiry; allow +pexpire and +persist: ' .. set.err}
end

