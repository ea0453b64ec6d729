/** Tests how the files of the web dashboard are served. */
import { gunzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { ApiClient } from '../../test/api-client.ts'

const client = new ApiClient()

test('the page has a strict policy, with a new nonce for each request', async () => {
  const [first, second] = [await client.ask('GET /ui/'), await client.ask('GET /ui/')]
  const policy = String(first.headers['content-security-policy'])
  const nonce = /nonce="(.+?)"/.exec(first.text)?.[1] ?? ''

  expect(policy).toContain("default-src 'none'")
  expect(policy).toContain(`script-src 'self' 'nonce-${nonce}';`)
  expect(policy).toContain("frame-ancestors 'none'")
  expect(second.text).not.toContain(nonce)
})

test('every file that the page names is served', async () => {
  const paths = [...(await client.ask('GET /ui/')).text.matchAll(/"(\/ui\/.+?)"/g)]

  expect(paths.length).toBeGreaterThan(8)
  for (const [, path] of paths)
    expect([path, (await client.ask(`GET ${path}`)).status]).toEqual([path, 200])
})

test('a file is compressed only for clients that accept it', async () => {
  const ask = (coding: string) =>
    client.ask('GET /ui/main.js', undefined, { 'accept-encoding': coding })
  const [plain, packed] = [await ask('gzip;q=0'), await ask('br, gzip')]

  expect(plain.headers['content-type']).toBe('text/javascript; charset=utf-8')
  expect(packed.headers['content-encoding']).toBe('gzip')
  expect(gunzipSync(packed.bytes).toString()).toBe(plain.text)
})

test('a file is not sent again if the browser has it', async () => {
  const { headers } = await client.ask('GET /ui/main.js')
  const known = { 'if-none-match': String(headers['etag']) }

  expect((await client.ask('GET /ui/main.js', undefined, known)).status).toBe(304)
  expect((await client.ask('GET /ui/logo.svg', undefined, known)).status).toBe(200)
})

test.each(['..%2Fpackage.json', '..%2Fnode_modules%2Fhtm%2Fdist%2Fhtm.js', 'page.html', 'lib'])(
  '/ui/%s is not served',
  async (path) => {
    expect((await client.ask(`GET /ui/${path}`)).status).toBe(404)
  },
)

test('/ui leads to the page and keeps the query', async () => {
  expect((await client.ask('GET /ui?link=abc')).headers['location']).toBe('/ui/?link=abc')
})
