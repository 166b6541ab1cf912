-- Behind a proxy no hint can be sent: Tair's refuses a script that names such a command.
local function send_hint()
  return nil
end
