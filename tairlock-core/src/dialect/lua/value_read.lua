if held[1] and held[2] then return {'held', held[1], held[2], held[3], time_left(redis.pcall('PTTL', KEYS[1]))} end
if redis.call('EXISTS', KEYS[1]) == 0 then return {'none'} end
return {'kind', 'hash'}
