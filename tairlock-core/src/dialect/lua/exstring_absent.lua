-- Returns 1 if the server refuses EXGET in the same words as a command that nobody has, and runs
-- another one in between. Neither a brief error nor a missing permission looks like that.
local function refusal(name, has_run, err)
  if has_run then return nil end
  local text = string.lower(type(err) == 'table' and err.err or tostring(err))
  -- The digits are the number of the line.
  return (string.gsub(string.gsub(text, name, ''), '%d', ''))
end
local words = refusal('exget', pcall(function() redis.call('EXGET', KEYS[1]) end))
if not words then return 0 end
redis.call('TYPE', KEYS[1])
return words == refusal('nosuch', pcall(function() redis.call('NOSUCH', KEYS[1]) end)) and 1 or 0
