-- The environment that a server gives its scripts.
-- luacheck: globals redis KEYS ARGV compile run
redis = {}
redis.pcall, redis.sha1hex = ...

function redis.call(...)
  local reply = redis.pcall(...)
  if type(reply) == 'table' and reply.err then error(reply) end
  return reply
end

local scripts = {}

function compile(hash, text)
  scripts[hash] = scripts[hash] or assert(loadstring((text:gsub('^#![^\n]*', ''))))
end

function run(hash, keys, arguments)
  KEYS, ARGV = keys, arguments
  local is_ok, reply = pcall(scripts[hash])
  if is_ok or type(reply) == 'table' then return reply end
  error(reply)
end
