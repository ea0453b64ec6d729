/**
 * The Lua script for the things that HAProxy's rules cannot do. Ordinary requests never run it.
 * - `hold` delays a request until its route has a task again, or a newer worker takes over.
 * - `hold-for-guard` delays a request for a guard that the worker lacks (`new-guards.ts`).
 * - `certificate` delays a handshake until its name is settled (`on-demand.ts`).
 * - `uncompressed` keeps the compressor away from a streamed response (`backend.ts`).
 * - `limit` ends a request whose body grows past the limit, if no header has announced its length.
 * - `linger` keeps a relayed upload's connection open for a moment after an error (`relay.ts`).
 * - `login` asks a login service, and `refusal` passes its answer on (`login.ts`).
 */

import { LOGIN_SCRIPT } from './login.ts'
import { POSTGRES_SCRIPT } from './postgres.ts'

export const SCRIPT_FILE = 'router.lua'
/** How long a request waits for a route that has no task. During an update, it waits several times. */
export const HOLD_MS = 20_000
const PAUSE_MS = 50
const LINGER_MS = 1_000

export const SCRIPT: string = `
core.register_action('hold', { 'http-req', 'tcp-req' }, function(txn)
  local backend = txn:get_var('txn.route')
  for _ = 1, ${HOLD_MS / PAUSE_MS} do
    core.msleep(${PAUSE_MS})
    if txn.c:nbsrv(backend) > 0 or txn.sf:stopping() == '1' then return end
  end
end)

core.register_action('hold-for-guard', { 'http-req', 'tcp-req' }, function(txn)
  for _ = 1, ${HOLD_MS / PAUSE_MS} do
    core.msleep(${PAUSE_MS})
    if txn.sf:stopping() == '1' then return end
  end
end)

core.register_action('certificate', { 'tcp-req' }, function(txn)
  for _ = 1, ${HOLD_MS / PAUSE_MS} do
    if txn.f:sc2_get_gpt0() ~= 0 or txn.sf:stopping() == '1' then return end
    core.msleep(${PAUSE_MS})
  end
end)

core.register_action('uncompressed', { 'tcp-res' }, function(txn)
  txn.http:res_add_header('content-encoding', 'identity')
end)

local Limit = { id = 'limit', flags = filter.FLT_CFG_FL_HTX }
Limit.__index = Limit

function Limit:new()
  return setmetatable({}, Limit)
end

function Limit:http_headers(txn, message)
  if not message:is_resp() then
    self.left = txn:get_var('txn.limit')
    if self.left then filter.register_data_filter(self, message.channel) end
  elseif message:get_stline().code == '101' then
    -- The bytes of a WebSocket are no body.
    self.left = math.huge
  end
end

function Limit:http_payload(txn, message)
  self.left = self.left - #(message:body() or '')
  if self.left >= 0 then return end
  -- Only an error stops the body. HAProxy answers it with 400, and a rule turns that into 413.
  txn:set_var('txn.oversized', true)
  error('the body of a request is over its limit')
end

core.register_filter('limit', Limit, function(class) return class end)

local Linger = { id = 'linger', flags = filter.FLT_CFG_FL_HTX }
Linger.__index = Linger

function Linger:new()
  return setmetatable({}, Linger)
end

function Linger:end_analyze(txn, channel)
  if channel:is_resp() or not txn:get_var('txn.lingers') then return filter.CONTINUE end
  local now = core.now()
  local nowMs = now.sec * 1000 + now.usec // 1000
  self.endMs = self.endMs or nowMs + ${LINGER_MS}
  if nowMs >= self.endMs then return filter.CONTINUE end
  filter.wake_time(self.endMs - nowMs)
  return filter.WAIT
end

core.register_filter('linger', Linger, function(class) return class end)
${POSTGRES_SCRIPT}${LOGIN_SCRIPT}`
