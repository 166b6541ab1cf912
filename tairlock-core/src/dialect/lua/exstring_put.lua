local held = redis.call('EXGET', KEYS[1])
local expiry = expiry_of(ARGV[4], held and held[1], ARGV[3])
local value, left = ARGV[3], tonumber(expiry) and expiry
if not held then
  if ARGV[1] == 'overwrite' and ARGV[4] == 'keep' then return {'none'} end
  local version = ARGV[2]
  if version == 'clock' then
    local now = redis.call('TIME')
    version = string.format('%.0f', now[1] * 1000000 + now[2])
  end
  if left then
    -- A barrier has a TTL of 0, which EXSET refuses.
    redis.call('EXSET', KEYS[1], value, 'NX', 'ABS', version, 'PX', left == '0' and '1' or left)
    if left == '0' then redis.pcall('PEXPIRE', KEYS[1], left) end
  else
    redis.call('EXSET', KEYS[1], value, 'NX', 'ABS', version)
  end
  return {'done', version}
end
if ARGV[1] == 'create' then return {'moved'} end
-- Numbers round from 2^53 up: such versions are none of ours.
if held[2] >= 9223372036854774784 then return {'end'} end
if ARGV[4] == 'unstated' and redis.call('PTTL', KEYS[1]) ~= -1 then return {'expires'} end
if held[2] >= 9007199254740991 then return {'far', expiry} end
local at
if expiry == 'keep' then left, at = read_expiry(function() return redis.call('PTTL', KEYS[1]) end) end
if left then
  -- EXSET refuses a TTL of 0.
  redis.call('EXSET', KEYS[1], value, 'XX', 'PX', left == '0' and '1' or left)
  if not restore_expiry(at) and left == '0' then redis.pcall('PEXPIRE', KEYS[1], left) end
else
  redis.call('EXSET', KEYS[1], value, 'XX')
end
return {'done', string.format('%.0f', held[2] + 1)}
