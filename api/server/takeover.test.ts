/** Tests upgrading an HTTP connection to a two-way stream. */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { TestBackend } from '../../test/backend.ts'
import { newApi } from './server.ts'

const HEAD = [
  ...['Host: localhost', 'Connection: Upgrade', 'Upgrade: tcp'],
  ...['Content-Type: application/json', 'Content-Length: 2', '\r\n'],
].join('\r\n')
const PING = 'GET /_ping HTTP/1.1\r\nHost: localhost\r\n\r\n'

test('the stream flows after a body that has arrived later than its headers', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-takeover-'))
  const path = join(folder, 'api.sock')
  const api = newApi({ backend: new TestBackend(), log: silentLog })
  onTestFinished(() => api.close().finally(() => rmSync(folder, { recursive: true })))
  await api.listen({ kind: 'unix', path })
  const socket = connect(path).setEncoding('utf8')
  let received = ''
  socket.on('data', (text: string) => {
    received += text
  })

  await new Promise((resolve) =>
    socket.write(`POST /tsswarm/v1/ui/connection HTTP/1.1\r\n${HEAD}`, resolve),
  )
  // The server must read the headers before the body arrives. Give it time to do so by completing a
  // ping on a second connection.
  const other = connect(path)
  other.write(PING)
  await once(other, 'data')
  other.destroy()
  socket.write('{}')
  await expect.poll(() => received).toContain('101 UPGRADED')
  socket.write('GET /ui HTTP/1.1\r\nHost: localhost\r\n\r\n')

  await expect.poll(() => received).toContain('302 Found')
  socket.destroy()
})
