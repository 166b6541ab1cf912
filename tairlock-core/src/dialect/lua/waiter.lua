-- Returns the waiter with this record; nil if it has not refreshed the record in time, or if the record has another layout.
-- Such a waiter only loses its entry, while an error would abort the release. A waiter that polls has no `channel`.
local function parse_record(lock, token, record)
  -- The bytes at which the channel begins in a record, whose fields have fixed widths.
  local CHANNEL_AT, CHANNEL_OF_PERMITS_AT = 98, 109
  local refreshed, lifetime, id, command, ttl, kept, at =
    string.match(record or '', '^(%d+) (%d+) (%x+) +(%u+) 0*([1-9]%d*) 0*(%d+) ()')
  local expires = at == CHANNEL_AT and refreshed + lifetime
  if not expires or expires < lock.now then return end
  local count, behind_count = string.match(record, '^(%d+) ()', at)
  if behind_count ~= (lock.has_permits and CHANNEL_OF_PERMITS_AT or nil) then return end
  local channel = string.sub(record, behind_count or at)
  return {token = token, id = id, command = command, channel = channel ~= 'tairlock:client:none' and channel, ttl = ttl,
    kept = kept, count = count and count + 0 or 1, expires = expires}
end
