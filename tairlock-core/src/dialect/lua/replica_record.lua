-- Reads the field ARGV[1] of the hash KEYS[1]. If it holds ARGV[2], it is set to ARGV[3], where those are given.
-- Returns the server's time in milliseconds, and the field as it was. `now` comes from clock.lua.
local stored = redis.call('HMGET', KEYS[1], ARGV[1])[1] or ''
if stored == ARGV[2] then redis.call('HSET', KEYS[1], ARGV[1], ARGV[3]) end
-- This is also the write that a WAIT behind the script needs. A server that refuses writes still answers.
redis.pcall('PEXPIRE', KEYS[1], '604800000')
return {string.format('%.0f', math.floor(now / 1000)), stored}
