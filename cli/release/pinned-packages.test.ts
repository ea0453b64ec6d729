/** Tests how pinned packages are found and downloaded. A script stands in for npm. */

import { hash } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { type Pin, readPackages, toDependency } from './pinned-packages.ts'
import { packTarball } from './tarball.ts'

const tarball = await packTarball(
  ['main.js', 'notes.md', 'node_modules/other/main.js'].map((path) => ({
    kind: 'file',
    path: `package/${path}`,
    data: Buffer.from('downloaded'),
  })),
)
const PIN: Pin = {
  path: 'node_modules/outer/node_modules/@x/inner',
  version: '1.0.0',
  integrity: `sha512-${hash('sha512', tarball, 'base64')}`,
}
let folder: string

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-pins-'))
  vi.stubEnv('PATH', join(folder, 'bin'))
})

afterEach(() => {
  vi.unstubAllEnvs()
  rmSync(folder, { recursive: true })
})

function put(path: string, content: string | Uint8Array): void {
  mkdirSync(dirname(join(folder, path)), { recursive: true })
  writeFileSync(join(folder, path), content, { mode: 0o755 })
}

function install(version: string): void {
  put('node_modules/@x/inner/package.json', JSON.stringify({ version }))
  put('node_modules/@x/inner/main.js', 'installed')
  put('node_modules/@x/inner/node_modules/other/main.js', 'installed')
}

function serve(content: Uint8Array): void {
  put('served', content)
  put(
    'bin/npm',
    `#!/bin/sh\ncase $* in pack*' @x/inner@1.0.0') /bin/cp ${folder}/served a.tgz; esac`,
  )
}

async function read(): Promise<readonly string[]> {
  const lines: string[] = []
  const files = await readPackages([PIN], {
    root: join(folder, 'node_modules', 'tsswarm'),
    isWanted: (path) => path.endsWith('.js'),
    onProgress: (text) => lines.push(text),
  })
  return [...lines, ...files.map(({ path, data }) => `${path} ${Buffer.from(data)}`)]
}

test('readPackages() reads a package that npm has installed in another place', async () => {
  install('1.0.0')

  expect(await read()).toEqual([`${PIN.path}/main.js installed`])
})

test('readPackages() reads a nested package that npm has installed under its alias', async () => {
  install('1.0.1')
  const [alias, spec] = toDependency(PIN)
  put(`node_modules/tsswarm/node_modules/${alias}/package.json`, '{"version":"1.0.0"}')
  put(`node_modules/tsswarm/node_modules/${alias}/main.js`, 'alias')

  expect(spec).toBe('npm:@x/inner@1.0.0')
  expect(await read()).toEqual([`${PIN.path}/main.js alias`])
})

test('readPackages() downloads a package that is installed in another version', async () => {
  install('1.0.1')
  serve(tarball)

  expect(await read()).toEqual(['Downloading @x/inner@1.0.0', `${PIN.path}/main.js downloaded`])
})

test('readPackages() refuses a download with another checksum', async () => {
  serve(await packTarball([{ kind: 'file', path: 'package/main.js', data: Buffer.from('x') }]))

  await expect(read()).rejects.toThrow('@x/inner@1.0.0 that does not have the pinned checksum')
})

test('readPackages() asks the registry itself if npm is not installed', async () => {
  await using server = createServer(({ url }, response) =>
    response.end(url === '/@x/inner/-/inner-1.0.0.tgz' ? tarball : ''),
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  vi.stubEnv('npm_config_registry', `http://127.0.0.1:${Object(server.address()).port}/`)

  expect(await read()).toContain(`${PIN.path}/main.js downloaded`)
})

test('readPackages() says why it cannot download', async () => {
  put('bin/npm', '#!/bin/sh\necho no route to the registry >&2; exit 1')
  await expect(read()).rejects.toThrow(/check the network.*no route to the registry/s)
})
