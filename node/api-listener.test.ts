/** Tests the certificates of the API's TCP listener. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { silentLog } from '../lib/log.ts'
import { TestBackend } from '../test/backend.ts'
import { savedForms } from '../test/saved-texts.ts'
import { listenerOf } from './api-listener.ts'
import { lazyApiSigner } from './io/lazy-signer.ts'
import { type Config, parseConfig } from './settings/config.ts'

const ADDRESS = 'tcp://127.0.0.1:2376'
const ISSUER = {
  backend: new TestBackend(),
  signer: lazyApiSigner,
  wallMs: Date.now,
  log: silentLog,
}
let folder: string

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-tls-'))
})
afterEach(() => rmSync(folder, { recursive: true }))

function configOf(file: string): Config {
  const path = join(folder, file)
  const files = ['--api-tls-ca', path, '--api-tls-cert', path, '--api-tls-key', path]
  return parseConfig(['--api', ADDRESS, ...files])
}

test.each(savedForms('PEM\n'))('certificates may be saved as %s', (_form, bytes) => {
  writeFileSync(join(folder, 'a.pem'), bytes)

  const listener = listenerOf(ADDRESS, configOf('a.pem'), ISSUER)

  expect(listener).toMatchObject({ tls: { ca: 'PEM\n', cert: 'PEM\n', key: 'PEM\n' } })
})

test('the error names a missing certificate file', () => {
  const open = (): unknown => listenerOf(ADDRESS, configOf('none.pem'), ISSUER)

  expect(open).toThrow(`TLS file ${join(folder, 'none.pem')} cannot be read: no such file`)
})
