/**
 * Tests reading registry configuration folders in containerd and Docker formats, including the
 * errors for invalid configurations.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { savedForms } from '../../../test/saved-texts.ts'
import { NO_HOST_CONFIG, readHostConfig } from './host-config.ts'

let root: string

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'tsswarm-hosts-'))
})

afterEach(() => rmSync(root, { recursive: true }))

function write(folder: string, files: Readonly<Record<string, string | Uint8Array>>): void {
  mkdirSync(join(root, folder), { recursive: true })
  for (const [name, text] of Object.entries(files)) writeFileSync(join(root, folder, name), text)
}

test('readHostConfig reads Docker’s certificates', async () => {
  const certificates = { 'ca.crt': 'CA', 'client.cert': 'CERT', 'client.key': 'KEY' }
  write('docker/r:5000', certificates)

  const config = await readHostConfig('r:5000', [join(root, 'none'), join(root, 'docker')])

  expect(config).toEqual({
    mirrors: [],
    server: {
      ...NO_HOST_CONFIG.server,
      certificates: { authorities: ['CA'], own: [{ cert: 'CERT', key: 'KEY' }] },
    },
  })
  expect(await readHostConfig('r', [join(root, 'docker')])).toEqual(NO_HOST_CONFIG)
})

test('readHostConfig reads containerd’s hosts.toml and the files that it refers to', async () => {
  const toml = `
server = "https://real.example"
ca = "ca.pem"

[host."https://near"]
  capabilities = ["pull"]
  skip_verify = true
  client = [["one.cert", "one.key"], "both.pem"]
  [host."https://near".header]
    X-Team = ["a", "b"]

[host."https://far/api"]
  override_path = true
`
  const files = { 'ca.pem': 'CA', 'one.cert': 'CERT', 'one.key': 'KEY', 'both.pem': 'BOTH' }
  write('docker.io', { 'hosts.toml': toml, ...files })

  const { mirrors, server } = await readHostConfig('docker.io', [root])

  expect(server).toMatchObject({
    address: 'https://real.example',
    certificates: { authorities: ['CA'] },
  })
  const own = [
    { cert: 'CERT', key: 'KEY' },
    { cert: 'BOTH', key: 'BOTH' },
  ]
  expect(mirrors).toMatchObject([
    {
      address: 'https://near',
      canResolve: false,
      canPull: true,
      skipsVerify: true,
      headers: { 'x-team': 'a, b' },
      certificates: { authorities: [], own },
    },
    { address: 'https://far/api', canResolve: true, canPull: true, isWhole: true },
  ])
})

test.each([
  ['r_5000_', 'https://one'],
  ['_default', 'https://one'],
])('readHostConfig finds the folder %s', async (folder, address) => {
  write(folder, { 'hosts.toml': `[host."${address}"]` })

  expect((await readHostConfig('r:5000', [root])).mirrors).toMatchObject([{ address }])
})

test.each([
  ['ca = "a"\nserver = ', 'hosts.toml, line 2, column 10: Invalid TOML document'],
  ['dial_timeout = "soon"', 'hosts.toml.dial_timeout: must be a duration such as "5s"'],
  ['[host."a"]\nskip_verify = "yes"', 'hosts.toml.host.a.skip_verify: must be true or false'],
  ['ca = "none.pem"', 'none.pem cannot be read: no such file'],
])('readHostConfig refuses %j', async (toml, reason) => {
  write('r', { 'hosts.toml': toml })

  const refused = readHostConfig('r', [root])

  await expect(refused).rejects.toThrow(
    `registry r has an invalid configuration in ${join(root, 'r')}: `,
  )
  await expect(refused).rejects.toThrow(reason)
})

test.each(savedForms('server = "https://real"\nca = "ca.pem"\n'))(
  'readHostConfig reads files in %s',
  async (_form, toml) => {
    const [, authority = new Uint8Array()] =
      savedForms('CA\n').find(([form]) => form === _form) ?? []
    write('r', { 'hosts.toml': toml, 'ca.pem': authority })

    const { server } = await readHostConfig('r', [root])

    expect(server).toMatchObject({
      address: 'https://real',
      certificates: { authorities: ['CA\n'] },
    })
  },
)

test('readHostConfig reads all keys of containerd and ignores others', async () => {
  const toml = `
news = true
[host."https://near"]
  capabilities = ["pull", "referrers", "fly"]
  dial_timeout = "1m1.5s"
  rewrite = { a = "b" }`
  write('r', { 'hosts.toml': toml })

  const { mirrors } = await readHostConfig('r', [root])

  expect(mirrors).toMatchObject([{ canPull: true, canResolve: false, dialMs: 61_500 }])
})
