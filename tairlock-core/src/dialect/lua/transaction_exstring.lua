-- Values as TairStrings. `transaction.lua` says what each function does.
local values, form = {}, {}
-- for each key
values[#values + 1] = {
  get = function() return redis.pcall('EXGET', KEYS[1]) end,
  set = function(bytes, ...) redis.call('EXSET', KEYS[1], bytes, ...) end,
  expire_at = function(at) redis.pcall('PEXPIREAT', KEYS[1], at) end,
}
-- end for each key

function form.load(value, key)
  local held = value.get()
  if not held then return end
  if is_refusal(held) then return nil, held end
  if held.err then return nil, {'kind', key.kind()} end
  -- Numbers round from 2^53 up, so such a version cannot be compared.
  if held[2] < 0 or held[2] >= 9007199254740992 then return nil, {'far', ''} end
  return {string.format('%.0f', held[2]), held[1]}
end

function form.prepare(value, change)
  change.left = tonumber(change.expiry) and change.expiry
  if change.expiry == 'keep' then change.left, change.at = read_expiry(keys[change.index].ttl) end
  -- EXSET refuses a TTL of 0.
  if change.left == '0' then change.left = '1' end
end

function form.rehearse(value, held)
  value.set(held[2], 'NX')
end

function form.write(value, change)
  if change.exists and change.left then
    value.set(change.bytes, 'XX', 'PX', change.left)
  elseif change.exists then
    value.set(change.bytes, 'XX')
  elseif change.left then
    value.set(change.bytes, 'NX', 'ABS', change.version, 'PX', change.left)
  else
    value.set(change.bytes, 'NX', 'ABS', change.version)
  end
end

function form.expire(value, change)
  if change.at then value.expire_at(change.at) end
end

