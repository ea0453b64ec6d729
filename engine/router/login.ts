/**
 * Generates the rules that ask a route's login services before each request (docs/logins.md).
 *
 * A Lua action sends the request's headers to a local frontend, which chooses a task of the login
 * service. The body stays where it is. Only a 2xx sets the variable that lets the request pass, so
 * a fault of the script ends in 503 too. Rules remove and set the named headers, because a rule
 * that fails ends the request.
 */
import type { RouteLogin, RouterSettings } from '../../proto/gen/routes.ts'
import { formatAnswer, formatSection, quote, when } from './syntax.ts'

const ANSWER_S = 5
/** Names the backend in a question, and marks an answer that has come from a task. */
const MARK = 'tsswarm-login'
/** The login service needs the client's own value of these, even if it replaces them. */
const CREDENTIALS = ['authorization', 'cookie']

/** A visitor gets this text with the status and the headers of an answer that could not be read whole. */
const INCOMPLETE_PAGE =
  'the page of the login service is cut off, or has over %d bytes with its headers: an administrator can raise that limit with "tsswarm route update --max-header-size"'

export const LOGIN_BACKEND_RULES: readonly string[] = [
  `timeout server ${ANSWER_S}s`,
  `http-request del-header ${MARK}`,
  `http-response set-header ${MARK} answered`,
]

/** As in the name of a route's backend, the part before `_` is the key of its canaries. */
export function getLoginBackend({ serviceId, port }: RouteLogin): string {
  return `${serviceId}_login${port}`
}

/** `id` keeps the local sockets of two routers in one network namespace apart. */
export function formatLoginFrontend(id: string): string {
  return formatSection('frontend login from http', [
    `bind abns@${id}-login`,
    `use_backend %[req.fhdr(${MARK})]`,
  ])
}

/** Tells the script where that frontend is, and how much of an answer it may read. */
export function formatLoginGlobals(
  id: string,
  { maxHeaderBytes }: RouterSettings,
): readonly string[] {
  return [
    `set-var proc.login_socket str(abns@${id}-login)`,
    `set-var proc.login_bytes int(${maxHeaderBytes})`,
  ]
}

/**
 * Returns the actions that let a request go on only if each login service has agreed. They also
 * remove the `trusted` headers of the service's other logins, except for a client's own credentials.
 */
export function formatLoginChecks(
  logins: readonly RouteLogin[],
  trusted: readonly string[] = [],
): readonly string[] {
  const names = logins.flatMap(({ headers }) => headers)
  const unavailable = formatAnswer(503, 'the login service does not answer')
  return [
    ...formatRemoval(names.filter((name) => !CREDENTIALS.includes(name))),
    ...logins.flatMap((login, at) => {
      if (login.serviceId === '') return unavailable
      const { service, port, path, headers } = login
      // A word cannot be empty, so the list of names always ends with a comma.
      const words = [String(at), getLoginBackend(login), `${service}:${port}`, path, `${headers},`]
      return [
        `lua.login ${words.map(quote).join(' ')}`,
        'use-service lua.refusal if { var(req.login_refused) -m found }',
        `${unavailable} unless { var(req.login_passed) -m int ${at} }`,
      ]
    }),
    ...formatRemoval(names.filter((name) => CREDENTIALS.includes(name))),
    ...formatRemoval(trusted.filter((name) => !CREDENTIALS.includes(name))),
  ]
}

/** Returns the actions that give the task the named headers of the login services' answers. */
export function formatLoginHeaders(logins: readonly RouteLogin[]): readonly string[] {
  return logins.flatMap(({ headers }, at) =>
    headers.map((name, index) => {
      const value = `var(req.login_${at}_${index + 1})`
      return `set-header ${name} %[${value}] if { ${value} -m found }`
    }),
  )
}

/** CGI and its descendants read any punctuation in a header's name as the same character. */
function formatRemoval(names: readonly string[]): readonly string[] {
  const forms = names.map((name) => name.replace(/[^a-z\d]/g, '[^a-z0-9]'))
  return when(names.length > 0, `del-header ${quote(`^(${forms.join('|')})$`)} -m reg`)
}

export const LOGIN_SCRIPT: string = `
local function newSet(words)
  local set = {}
  for word in words:gmatch('%S+') do set[word] = true end
  return set
end

local HOP_HEADERS = newSet([[connection content-length expect http2-settings keep-alive
  proxy-connection te trailer transfer-encoding upgrade ${MARK}]])
-- The frontend has replaced these already.
local KNOWN_HEADERS = newSet('x-forwarded-for x-forwarded-proto x-forwarded-port')

local function isClaim(name)
  return not KNOWN_HEADERS[name] and (name:find('^x%Wforwarded%W') or name:find('^x%Woriginal%W'))
end

local function formatQuestion(txn, backend, address, path)
  -- A trusted proxy may pass a visitor's X-Forwarded-Host on, so the host is the one of the route.
  local host = txn:get_var('txn.host') .. (txn.sf:req_fhdr('host'):match(':%d+$') or '')
  local lines = {
    'GET ' .. path .. ' HTTP/1.1',
    '${MARK}: ' .. backend,
    'connection: close',
    -- oauth2-proxy believes X-Forwarded-Host only if it differs from this.
    'host: ' .. address,
    'x-forwarded-host: ' .. host,
    'x-forwarded-method: ' .. txn.sf:method(),
    'x-forwarded-uri: ' .. txn.sf:pathq(),
  }
  for name, values in pairs(txn.http:req_get_headers()) do
    if name ~= 'host' and not HOP_HEADERS[name] and not isClaim(name) then
      for at = 0, #values do lines[#lines + 1] = name .. ': ' .. values[at] end
    end
  end
  return table.concat(lines, '\\r\\n') .. '\\r\\n\\r\\n'
end

-- HAProxy 2.6 does not refill a socket's buffer once it was full, so a read ends before that.
local function newReader(socket, left)
  local endS = core.now().sec + ${ANSWER_S}
  return function(bytes)
    if (bytes or 1) > left or core.now().sec > endS then return nil end
    local text = socket:receive(bytes or '*l')
    left = left - (bytes or #(text or '') + 2)
    return text, not text or text == ''
  end
end

local function readHead(read)
  local status = tonumber((read() or ''):match('^HTTP/1%.%d (%d%d%d)'))
  local headers = {}
  while status do
    local line = read()
    if line == '' then return { status = status, headers = headers } end
    local name, value = (line or ''):match('^([^:]+): ?(.*)$')
    if not name then return nil end
    headers[name] = headers[name] or {}
    table.insert(headers[name], value)
  end
end

local function readBody(read, headers)
  if headers['content-length'] then
    local bytes = tonumber(headers['content-length'][1])
    return bytes == 0 and '' or read(bytes)
  end
  local pieces = {}
  while headers['transfer-encoding'] do
    local bytes = tonumber(read() or '', 16)
    if bytes == 0 then return table.concat(pieces) end
    local piece = bytes and read(bytes)
    if not (piece and read()) then return nil end
    table.insert(pieces, piece)
  end
  -- This body ends with its connection, and a longer read would lose the last bytes.
  repeat
    local piece, hasEnded = read(1)
    if hasEnded then return table.concat(pieces) end
    table.insert(pieces, piece)
  until not piece
end

local function ask(txn, socket, question)
  socket:settimeout(${ANSWER_S})
  if not (socket:connect(txn:get_var('proc.login_socket')) and socket:send(question)) then return nil end
  local read = newReader(socket, txn:get_var('proc.login_bytes'))
  local answer = readHead(read)
  while answer and answer.status < 200 do answer = readHead(read) end
  if not (answer and answer.headers['${MARK}']) then return nil end
  if answer.status < 300 then return answer end
  answer.body = readBody(read, answer.headers)
  if answer.body then return answer end
  answer.body = string.format('${INCOMPLETE_PAGE}', txn:get_var('proc.login_bytes'))
  answer.headers['content-type'], answer.headers['content-encoding'] = { 'text/plain' }, nil
  return answer
end

core.register_action('login', { 'http-req' }, function(txn, number, backend, address, path, names)
  local question, socket = formatQuestion(txn, backend, address, path), core.tcp()
  local answer = ask(txn, socket, question)
  socket:close()
  if not answer then return end
  if answer.status >= 300 then
    txn:set_priv(answer)
    txn:set_var('req.login_refused', true)
    return
  end
  local index = 0
  for name in names:gmatch('[^,]+') do
    index = index + 1
    local values = answer.headers[name]
    if values then txn:set_var('req.login_' .. number .. '_' .. index, table.concat(values, ', ')) end
  end
  txn:set_var('req.login_passed', tonumber(number))
end, 5)

-- Unlike an action, a service reads an upload to its end, so its client gets the answer.
core.register_service('refusal', 'http', function(applet)
  local answer = applet:get_priv()
  applet:set_status(answer.status)
  for name, values in pairs(answer.headers) do
    if not HOP_HEADERS[name] then
      for _, value in ipairs(values) do applet:add_header(name, value) end
    end
  end
  applet:add_header('content-length', #answer.body)
  applet:start_response()
  if #answer.body > 0 then applet:send(answer.body) end
end)
`
