-- Returns the expiry of a write of `new` over `old`, if that exists. `rule` is an expiry, which may follow the calls that set it.
local function expiry_of(rule, old, new)
  local trigger, expiry = string.match(rule, '^(%a+) (%w+)$')
  if old and trigger == 'creation' or old == new and trigger == 'change' then return 'keep' end
  return expiry or rule
end

