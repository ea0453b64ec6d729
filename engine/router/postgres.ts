/**
 * Lets PostgreSQL's clients reach a route with the scheme `tcp` or `tls`. They ask for TLS in a message
 * of their own, and name the host only after the server has agreed. So the router agrees for the task.
 * If the task ends TLS itself, the router then asks the task in the same way.
 */

/** The length and the codes of the messages that ask for TLS and for GSSAPI encryption. */
const ASKS_FOR_TLS = '0000000804d2162f'
const ASKS_FOR_GSS = '0000000804d21630'

/** For the frontend that reads the name. Each rule waits until a client has sent enough. */
export const POSTGRES_GREETING: readonly string[] = [
  // An old worker passes a client that it has greeted to this socket.
  'tcp-request content set-var(txn.postgres) bool(1) if { so_name postgres }',
  `tcp-request content lua.postgres-answer N if { req.payload(0,8) -m bin ${ASKS_FOR_GSS} }`,
  `tcp-request content lua.postgres-answer S if { req.payload(0,8) -m bin ${ASKS_FOR_TLS} }`,
]

export const IS_POSTGRES = '{ var(txn.postgres) -m found }'

/** For a backend whose tasks end TLS. */
export const POSTGRES_REPLAY = 'filter lua.postgres'

export const POSTGRES_SCRIPT: string = `
core.register_action('postgres-answer', { 'tcp-req' }, function(txn, answer)
  txn:set_var('txn.postgres', true)
  txn.req:remove(0, 8)
  txn.res:send(answer)
end, 1)

local Replay = { id = 'postgres', flags = 0 }
Replay.__index = Replay

function Replay:new()
  return setmetatable({}, Replay)
end

function Replay:start_analyze(txn, channel)
  if txn:get_var('txn.postgres') then filter.register_data_filter(self, channel) end
end

-- The server refuses a handshake that arrives before its answer, so the handshake waits.
function Replay:tcp_payload(txn, channel)
  if channel:is_resp() then
    if channel:input() == 0 then return 0 end
    channel:remove(0, 1)
    self.hasAnswered = true
  elseif not self.hasAsked then
    self.hasAsked = true
    channel:prepend('${ASKS_FOR_TLS.replace(/../g, '\\x$&')}')
    filter.wake_time(1)
    return 8
  elseif not self.hasAnswered then
    filter.wake_time(5)
    return 0
  end
  filter.unregister_data_filter(self, channel)
  return channel:input()
end

core.register_filter('postgres', Replay, function(class) return class end)
`
