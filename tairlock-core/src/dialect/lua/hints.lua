-- Sends a hint to a waiter. Returns false if nobody listens, and nil if this user may not publish.
local function send_hint(waiter, text)
  local message = text .. ' ' .. waiter.id .. ' ' .. KEYS[1]
  local received = 0
  if waiter.command == 'PUBLISH' then
    received = redis.pcall('PUBLISH', waiter.channel, message)
  elseif waiter.command == 'SPUBLISH' then
    received = redis.pcall('SPUBLISH', waiter.channel, message)
  end
  if type(received) == 'table' then return nil end
  return received > 0
end
