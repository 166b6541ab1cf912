-- The arguments of *enter*. `kept` is the time for which the fence is kept, or '0' for no fence.
local caller = {token = ARGV[1], ttl = ARGV[2], kept = ARGV[3], count = ARGV[4] == '1' and 1 or ARGV[4] + 0}
local mode, arrival, lifetime, behind_time = ARGV[5], ARGV[6], ARGV[7], ARGV[8]
