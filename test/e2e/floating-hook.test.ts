/** Runs the example hook for a floating address against a mock of Hetzner Cloud's API. */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { hostname, tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'

const HOOK = join(import.meta.dirname, '..', '..', 'deploy', 'hooks', 'hetzner-floating-ip')
const folder = mkdtempSync(join(tmpdir(), 'tsswarm-hook-'))
const page = (id: number, server: number | null, next: number | null): object => ({
  floating_ips: [{ id, ip: `203.0.113.${id}`, server }],
  meta: { pagination: { next_page: next } },
})
const REPLIES: Readonly<Record<string, object>> = {
  [`/servers?name=${hostname()}`]: { servers: [{ id: 42 }] },
  '/floating_ips?per_page=50&page=1': page(1, 42, 2),
  '/floating_ips?per_page=50&page=2': page(2, null, null),
  '/floating_ips/2/actions/assign': { action: { status: 'running', error: null } },
}
let posts: string[] = []
const api = createServer(async (request, response) => {
  const { method, url = '', headers } = request
  if (method === 'POST') posts.push(`${url} ${JSON.stringify(JSON.parse(await text(request)))}`)
  const status = headers.authorization === 'Bearer right' ? 200 : 401
  response.writeHead(status).end(JSON.stringify(REPLIES[url] ?? {}))
})

beforeAll(() => once(api.listen(0, '127.0.0.1'), 'listening'))
beforeEach(() => {
  posts = []
})
afterAll(() => {
  api.close()
  rmSync(folder, { recursive: true })
})

function call(address: string, token = 'right'): Promise<unknown> {
  writeFileSync(join(folder, 'token'), `${token}\r\n`)
  const env = {
    PATH: process.env['PATH'],
    HETZNER_API: `http://127.0.0.1:${(api.address() as AddressInfo).port}`,
    HETZNER_TOKEN_FILE: join(folder, 'token'),
  }
  return promisify(execFile)(HOOK, [address], { env })
}

test('an address on a later page is assigned to this server, and one that it has is left alone', async () => {
  await call('203.0.113.2')
  await call('203.0.113.1')

  expect(posts).toEqual(['/floating_ips/2/actions/assign {"server":42}'])
})

test('an unknown address and a wrong token fail with the cause', async () => {
  await expect(call('203.0.113.3')).rejects.toThrow('has no floating IP 203.0.113.3')
  await expect(call('203.0.113.2', 'wrong')).rejects.toThrow('401')
})
