-- Hands the lock over to the first live waiter, and returns its token; otherwise deletes the key. With `has_gaps`, a lock
-- that was handed over for long is deleted instead.
local function hand_over(has_gaps)
  local token, record, since = first_alive()
  if has_gaps and since and math.abs(now - since) >= 100000 then
    -- Clients that poll for the key, without the queue, get it in this gap.
    call('DEL', lock)
    call('HDEL', waiters, 'since')
    return notify_first()
  end
  while token do
    -- The removal comes first, because a full server refuses a script whose first write needs memory. The hash keeps its
    -- TTL only if it is never empty.
    call('ZREM', queue, token)
    if token ~= own and not since then call('HSET', waiters, 'since', string.format('%d', now)) end
    call('HDEL', waiters, token)
    if token == own then return own end
    local ttl, kept = string.match(record, '0*(%d+) 0*(%d+)', 76)
    local fence = kept ~= '0' and issue_fence(last_fence, token, false, kept) or '0'
    local received = publish(record, 'granted ' .. fence)
    if received then
      -- The message comes before the key: a waiter that tracks the key needs no invalidation then.
      call('SET', lock, token, 'PX', ttl)
      return token
    end
    if received == nil then break end
    remove_dead()
    token, record, since = first_alive()
  end
  call('DEL', lock)
  pcall('HDEL', waiters, 'since')
end
