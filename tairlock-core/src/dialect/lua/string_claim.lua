-- The beginning of *enter* for a plain lock: the claim.
local held = redis.call('GET', KEYS[1])
if held == caller.token then
  return (grant(nil, caller, 'ours', function(_, holder)
    -- A late claim may follow an extension, and must not shorten it. It still writes, so that a replica refuses it.
    local left = redis.call('PTTL', KEYS[1])
    redis.call('PEXPIRE', KEYS[1], left > holder.ttl + 0 and string.format('%.0f', left) or holder.ttl)
  end))
end
