local held = redis.call('EXGET', KEYS[1])
if not held then return {'none'} end
-- Numbers round from 2^53 up: only the command itself tells such a version.
if held[2] < 0 or held[2] >= 9007199254740992 then return {'far'} end
return {'held', string.format('%.0f', held[2]), held[1], false, time_left(redis.pcall('PTTL', KEYS[1]))}
