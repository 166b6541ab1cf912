-- The usual cases come first, before any function is defined.
local call, pcall = redis.call, redis.pcall
local lock, queue, waiters, last_fence = KEYS[1], KEYS[2], KEYS[3], KEYS[4]
local own, ttl, kept, lifetime, record, is_refresh = unpack(ARGV)
local enters, now, channel_at = true, nil, 98

local held = call('GET', lock)
local rank, is_unused
if held ~= own then
  if is_refresh then
    rank = pcall('ZRANK', queue, own)
    if not rank then return {'gone'} end
  elseif not held then
    is_unused = call('EXISTS', queue, waiters) == 0
    if is_unused and kept == '0' then
      call('SET', lock, own, 'PX', ttl)
      return 1
    end
  end
end
