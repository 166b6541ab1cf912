local held = redis.call('EXGET', KEYS[1])
if not held then return {'none'} end
-- Numbers round from 2^53 up: only the commands themselves compare and tell such a version.
local version = held[2] >= 0 and held[2] < 9007199254740992 and string.format('%.0f', held[2])
if version and version ~= ARGV[2] or not is_base(held[1], ARGV[4]) then
  return version and {'held', version, held[1]} or {'moved'}
end
local left = ARGV[3]
if left == 'keep' then left = redis.call('PTTL', KEYS[1]) end
local reply = redis.call('EXCAS', KEYS[1], ARGV[1], ARGV[2])
if type(reply) ~= 'table' then return {'none'} end
if reply[1] ~= 'OK' and reply[1]['ok'] ~= 'OK' then return {'moved'} end
-- EXCAS has removed the expiry.
left = tonumber(left)
return with_expiry(left and left >= 0 and string.format('%.0f', math.max(left, 1)) or 'keep', {'done'})
