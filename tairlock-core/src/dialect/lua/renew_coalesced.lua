-- Renews several plain locks. KEYS are the locks, and ARGV are their tokens and then their TTLs.
--
-- Returns a digit for each lock: 1 if it is renewed, and 0 if nothing was done. No error ends the call halfway.
local count, digits = #KEYS, {}
for i = 1, count do
  local is_renewed = redis.pcall('GET', KEYS[i]) == ARGV[i] and redis.pcall('PEXPIRE', KEYS[i], ARGV[count + i]) == 1
  digits[i] = is_renewed and '1' or '0'
end
return table.concat(digits)
