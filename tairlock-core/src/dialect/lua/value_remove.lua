if not (held[1] and held[2]) then
  if redis.call('EXISTS', KEYS[1]) == 0 then return {'none'} end
  return {'kind', 'hash'}
end
if held[1] ~= ARGV[1] or not is_base(held[2], ARGV[2]) then
  return {'held', held[1], held[2], held[3]}
end
redis.call('DEL', KEYS[1])
return {'gone'}
