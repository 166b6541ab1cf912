if full_at then
  local is_new, refused = join(nil, full_at)
  -- A new entry is the last.
  return refused or {'queued', is_new and call('ZCARD', queue) - 1 or call('ZRANK', queue, own), full_for}
end
