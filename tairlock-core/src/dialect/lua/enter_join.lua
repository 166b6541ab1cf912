if held ~= own and not is_unused then
  local is_new, refused = join(rank, call('TIME'))
  if refused then return refused end
  if held then
    -- A new entry is the last.
    rank = rank or is_new and call('ZCARD', queue) - 1 or call('ZRANK', queue, own)
    return {'queued', rank, call('PTTL', lock)}
  end
end
