-- The beginning of *enter* for a plain lock: the claim.

-- A late claim may follow an extension, and must not shorten it.
local function prolong(_, caller)
  local left = redis.call('PTTL', KEYS[1])
  redis.call('PEXPIRE', KEYS[1], to_text(math.max(left, tonumber(caller.ttl))))
end

local caller, held = parse_caller(ARGV), redis.call('GET', KEYS[1])
if held == caller.token then return claim(nil, caller, prolong) end
