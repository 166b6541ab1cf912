local held = redis.call('EXGET', KEYS[1])
if not held then return -1 end
if not is_base(held[1], ARGV[2]) then return 0 end
-- Numbers round from 2^53 up, so only EXCAD compares such a version. Unlike DEL, a full server refuses it.
if held[2] >= 9007199254740992 then return redis.pcall('EXCAD', KEYS[1], ARGV[1]) end
if string.format('%.0f', held[2]) ~= ARGV[1] then return 0 end
redis.call('DEL', KEYS[1])
return 1
