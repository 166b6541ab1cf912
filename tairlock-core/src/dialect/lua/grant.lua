-- Grants a lock of any kind to `waiter`, with a fence if it wants one. Returns the reply, and the fence.
--
-- `word` is 'ours' for the claim of a token that is stored already, and otherwise 'granted'. `store(lock, waiter)`, if given,
-- writes the lease. A claim does that first, because a full server refuses a script whose first write needs memory. A new
-- lease comes last, so that an error about the fence leaves none behind.
local function grant(lock, waiter, word, store)
  local is_claim = word == 'ours'
  local fence, record, refusal
  if waiter.kept ~= '0' then
    fence, record, refusal = next_fence(redis.pcall('GET', KEYS[4]), waiter.token, is_claim)
    if refusal then return refusal end
  end
  if store and is_claim then store(lock, waiter) end
  if record then redis.call('SET', KEYS[4], record, 'PX', waiter.kept) end
  if store and not is_claim then store(lock, waiter) end
  return fence and {word, fence} or word, fence
end
