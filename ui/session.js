/**
 * Signs the browser in with the single-use link of `tsswarm ui`, and keeps the session. The session
 * is a bearer token in local storage and not a cookie. A browser sends cookies to every port of a
 * host and with requests of other sites, but local storage belongs to this origin alone.
 */
const STORAGE_KEY = 'tsswarm.session'
const SESSIONS = '/tsswarm/v1/ui/sessions'

/**
 * Redeems the link in the page's address, if there is one. Returns whether the browser has a
 * session. The server may still refuse an old session later.
 * @returns {Promise<boolean>}
 */
export async function signIn() {
  const url = new URL(location.href)
  const code = url.searchParams.get('link')
  if (code !== null) {
    url.searchParams.delete('link')
    history.replaceState(history.state, '', url)
    const reply = await fetch(SESSIONS, {
      method: 'POST',
      headers: { 'Content-Type': 'application/json' },
      body: JSON.stringify({ Code: code }),
    })
    // A refused link also ends the earlier session, which may have other rights than the link.
    if (reply.ok) localStorage.setItem(STORAGE_KEY, (await reply.json()).Session)
    else localStorage.removeItem(STORAGE_KEY)
  }
  return localStorage.getItem(STORAGE_KEY) !== null
}

/**
 * Returns the headers that every request to the API needs.
 * @returns {Record<string, string>}
 */
export function authorization() {
  const session = localStorage.getItem(STORAGE_KEY)
  return session === null ? {} : { Authorization: `Bearer ${session}` }
}

/**
 * Ends the session in the browser, and on the manager if it can be reached.
 * @returns {Promise<void>}
 */
export async function signOut() {
  const headers = authorization()
  localStorage.removeItem(STORAGE_KEY)
  await fetch(SESSIONS, { method: 'DELETE', headers }).catch(() => undefined)
}

/**
 * Starts a command that was created with `POST /containers/{id}/exec`. Binary messages carry its
 * input and output. A browser cannot add headers to a WebSocket, so the session is a subprotocol.
 * @param {string} execId
 * @returns {WebSocket}
 */
export function openExecSocket(execId) {
  const url = new URL(`/tsswarm/v1/exec/${encodeURIComponent(execId)}/ws`, location.href)
  url.protocol = url.protocol === 'https:' ? 'wss:' : 'ws:'
  const socket = new WebSocket(url, ['tsswarm', localStorage.getItem(STORAGE_KEY) ?? 'none'])
  socket.binaryType = 'arraybuffer'
  return socket
}
