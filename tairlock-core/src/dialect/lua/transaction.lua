-- Reads several values, or writes all of them or none.
--
-- The keys are those of the values, and then that of the lock, if there is one. The arguments are the number of values and the
-- holder's token. A commit has seven more for each value: the expected version and bytes, the action, and the new version,
-- bytes, mark and expiry. A value that does not exist has an empty version.
--
-- `form` is the way in which values are stored:
--   load      returns the version, the bytes and the mark; nothing if there is no value; or nil and the reply of a failure
--   prepare   reads what a write needs
--   rehearse  sends the command of a write to a value that exists, and changes nothing
--   write     writes a value
--   expire    sets the expiry after a write, and returns a table if that fails

local function clock_in_micros()
  local time = redis.call('TIME')
  return time[1] * 1000000 + time[2]
end

-- Returns `held` if `token` has the lock, alone or as the writer. Otherwise `missing` or `other`.
local function state_of_lock(lock, token)
  local kind = lock.kind()
  if kind == 'none' then return 'missing' end
  if kind == 'string' and lock.token() == token then return 'held' end
  -- The record of a writer stays beyond the end of its lease, until the next script of the lock removes it.
  local ends = kind == 'hash' and string.match(lock.permits(token) or '', '^4294967295 (%d+)$')
  return ends and tonumber(ends) > clock_in_micros() and 'held' or 'other'
end

local function is_expected(held, version, base)
  if not held then return version == '' end
  return held[1] == version and is_base(held[2], base)
end

-- A server undoes nothing when a script fails. So everything that can fail comes before the first change, and that change proves
-- that the server takes the rest. A user may be allowed to remove and not to write, or the reverse: if both are needed, the
-- write is rehearsed, and the removals go first.
local function commit(found, args)
  local writes, removals = {}, {}
  for i = 1, #found do
    local at = 7 * i - 5
    if args[at + 3] == 'remove' then
      removals[#removals + 1] = i
    elseif args[at + 3] == 'write' then
      local change = {
        index = i, exists = found[i], version = args[at + 4], bytes = args[at + 5], mark = args[at + 6], expiry = args[at + 7],
      }
      if change.expiry == 'unstated' and keys[i].ttl() >= 0 then return {'expires', tostring(i)} end
      if change.version == 'clock' then change.version = string.format('%.0f', clock_in_micros()) end
      form.prepare(values[i], change)
      writes[#writes + 1] = change
    end
  end
  if writes[1] and removals[1] then form.rehearse(values[removals[1]], found[removals[1]]) end
  for _, i in ipairs(removals) do keys[i].remove() end
  for _, change in ipairs(writes) do form.write(values[change.index], change) end
  local reply = {'done'}
  for _, change in ipairs(writes) do
    local set = form.expire(values[change.index], change)
    if type(set) == 'table' then
      reply = {err = 'NOEXPIRY the values were written without their expiry; allow +pexpire and +persist: ' .. set.err}
    end
  end
  return reply
end

local function main(args)
  local count, found = tonumber(args[1]), {}
  local lock = keys[count + 1] and state_of_lock(keys[count + 1], args[2]) or 'held'
  local commits = lock == 'held' and #args > 2
  for i = 1, count do
    local held, failure = form.load(values[i], keys[i])
    if failure then return failure.err and failure or {failure[1], failure[2], tostring(i)} end
    found[i] = held or false
    commits = commits and is_expected(held, args[7 * i - 4], args[7 * i - 3])
  end
  if commits then return commit(found, args) end
  local reply = {'found', lock}
  for i = 1, count do
    local held = found[i] or {'', ''}
    reply[4 * i - 1], reply[4 * i], reply[4 * i + 1], reply[4 * i + 2] = held[1], held[2], held[3] or '', keys[i].left()
  end
  return reply
end

return main(ARGV)
