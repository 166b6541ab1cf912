-- Returns whether `value` is the one that an update computed on. `base` is a short value, the digest of a long one, or nil.
local function is_base(value, base)
  return not base or base == (#value < 40 and value or redis.sha1hex(value))
end
