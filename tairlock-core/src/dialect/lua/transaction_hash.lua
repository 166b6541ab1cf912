-- Values as hashes. `transaction.lua` says what each function does.
local values, form = {}, {}
-- for each key
values[#values + 1] = {
  get = function() return redis.pcall('HMGET', KEYS[1], 'version', 'value', 'mark') end,
  set = function(version, bytes, mark) redis.call('HSET', KEYS[1], 'version', version, 'value', bytes, 'mark', mark) end,
  set_version = function(version) redis.call('HSET', KEYS[1], 'version', version) end,
  persist = function() return redis.pcall('PERSIST', KEYS[1]) end,
  expire = function(millis) return redis.pcall('PEXPIRE', KEYS[1], millis) end,
}
-- end for each key

function form.load(value, key)
  local held = value.get()
  if held[1] and held[2] then return held end
  if is_refusal(held) then return nil, held end
  local kind = key.kind()
  if kind ~= 'none' then return nil, {'kind', kind} end
end

function form.prepare() end

function form.rehearse(value, held)
  value.set_version(held[1])
end

function form.write(value, change)
  value.set(change.version, change.bytes, change.mark)
end

function form.expire(value, change)
  if change.expiry == 'persist' then return value.persist() end
  if tonumber(change.expiry) then return value.expire(change.expiry) end
end

