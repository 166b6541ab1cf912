-- The reply to a field of a lock with permits that has another layout than this version writes. Skipping it would be unsafe:
-- a later version holds the last permit, this script counts no holder, deletes the key, and grants that permit again.
local unreadable = {err = 'ERR the lock has a holder whose record this version of tairlock cannot read; upgrade this program, or force the release'}
local lease_pattern = '^(%d+) (%d+)$'
