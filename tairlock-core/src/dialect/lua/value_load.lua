local held = redis.pcall('HMGET', KEYS[1], 'version', 'value', 'mark')
if held.err then
  if not string.find(held.err, 'WRONGTYPE', 1, true) then return held end
  local kind = redis.call('TYPE', KEYS[1])
  return {'kind', kind.ok or kind}
end
