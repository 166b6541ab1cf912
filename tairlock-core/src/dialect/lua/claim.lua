local wait = redis.call('PTTL', KEYS[1])
if wait == -2 then wait = tonumber(ARGV[1]) end
-- A key without a TTL, or with a longer one, belongs to another program.
if wait < 0 or wait + ARGV[2] > 1000 then return -1 end
redis.call('SET', KEYS[1], '', 'PX', wait + ARGV[2])
return wait
