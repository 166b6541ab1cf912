if held[1] and held[2] then return {'held', held[1], held[2], held[3]} end
if redis.call('EXISTS', KEYS[1]) == 0 then return {'none'} end
return {'kind', 'hash'}
