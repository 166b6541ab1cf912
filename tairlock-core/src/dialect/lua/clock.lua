-- The server's time in microseconds. A double holds it exactly on every build of Lua, but only `%.0f` formats it: Lua 5.1
-- formats an integer as a C `long`. Where that has 32 bits, the end of a lease would be stored as a time long past, and the
-- next caller would get its permits.
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
