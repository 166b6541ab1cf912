-- Returns the milliseconds that a value has left, as text. A user who may not ask for them can still read.
local function time_left(ttl)
  return type(ttl) == 'number' and string.format('%.0f', ttl) or ''
end

