local call, pcall = redis.call, redis.pcall
local lock, queue, waiters, last_fence = KEYS[1], KEYS[2], KEYS[3], KEYS[4]
local own, rest, kind, capacity = ARGV[1], ARGV[2] or '0', ARGV[3], nil
local enters, now, channel_at = false, nil, 109
