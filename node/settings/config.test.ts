/**
 * Tests the daemon's settings. Flags override the configuration file, and the file overrides the
 * defaults. Errors name the flag.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, describe, expect, test } from 'vitest'
import { savedForms } from '../../test/saved-texts.ts'
import { parseConfig } from './config.ts'

const folder = mkdtempSync(join(tmpdir(), 'tsswarm-config-'))
afterAll(() => rmSync(folder, { recursive: true }))
let fileCount = 0

function file(content: unknown): string {
  const path = join(folder, `${++fileCount}.json`)
  writeFileSync(path, typeof content === 'string' ? content : JSON.stringify(content))
  return path
}

test('every setting has a default', () => {
  expect(parseConfig([])).toMatchObject({
    stateDirectory: '/var/lib/tsswarm',
    api: ['unix:///run/tsswarm/docker.sock'],
    apiNames: [],
    audit: { sizeMaxBytes: 100 * 2 ** 20, ageMaxMs: 90 * 86_400_000, driver: undefined },
    apiTls: undefined,
    listen: '0.0.0.0:2377',
    raftListen: '0.0.0.0:7946',
    advertiseAddr: '',
    runtime: process.getuid?.() === 0 ? 'containerd' : 'process',
    containerd: undefined,
    metrics: undefined,
    wireguardPort: 51_820,
    logLevel: 'info',
    managerAddrs: [],
    registryMirrors: [],
  })
})

test('flags are read, lists and labels too', () => {
  const config = parseConfig([
    ...['--state-dir', '/s', '--api', 'unix:///a', '--api', 'unix:///b', '--runtime', 'process'],
    ...['--label', 'zone=a', '--label', 'flag', '--label', 'e=a=b', '--metrics', '127.0.0.1:9090'],
    ...['--node-generic-resource', 'GPU=a,GPU=b', '--node-generic-resource', 'SSD=3'],
    ...['--reserve-cpu', '0.5', '--reserve-memory', '1g', '--image-exchange', 'off'],
    ...['--docker-engine', 'unix:///d.sock'],
    ...['--manager-addr', '10.0.0.1', '--manager-addr', '[fd00::1]:99'],
    ...['--registry-mirror', 'https://m', '--insecure-registry', 'r:5000', '--log-level=debug'],
    ...[
      '--insecure-registry',
      '10.0.0.0/8',
      '--min-api-version',
      '1.41',
      '--wireguard-port',
      '40000',
    ],
  ])

  expect(config).toMatchObject({
    stateDirectory: '/s',
    api: ['unix:///a', 'unix:///b'],
    runtime: 'process',
    metrics: '127.0.0.1:9090',
    logLevel: 'debug',
    apiVersionMin: 141,
    wireguardPort: 40_000,
    managerAddrs: ['10.0.0.1:2377', '[fd00::1]:99'],
    registryMirrors: ['https://m'],
    insecureRegistries: ['r:5000', '10.0.0.0/8'],
    reserved: { nanoCpus: 5e8, memoryBytes: 2 ** 30 },
    exchangesImages: false,
    engineSocket: '/d.sock',
    genericResources: [
      { kind: 'GPU', name: 'a', count: 1 },
      { kind: 'GPU', name: 'b', count: 1 },
      { kind: 'SSD', name: '', count: 3 },
    ],
  })
  expect(config.labels).toEqual(
    new Map([
      ['zone', 'a'],
      ['flag', ''],
      ['e', 'a=b'],
    ]),
  )
})

test('flags override the file, and the file overrides the defaults', () => {
  const path = file({
    'state-dir': '/file',
    listen: '10.0.0.1:1',
    api: ['unix:///f'],
    label: 'a=b',
  })

  const config = parseConfig(['--config', path, '--state-dir', '/flag'])

  expect(config).toMatchObject({
    stateDirectory: '/flag',
    listen: '10.0.0.1:1',
    api: ['unix:///f'],
    raftListen: '0.0.0.0:7946',
    labels: new Map([['a', 'b']]),
  })
})

test.each(savedForms('{\n  "label": ["city=Köln"]\n}\n'))(
  'a file is read as %s',
  (_form, bytes) => {
    const path = join(folder, `${++fileCount}.json`)
    writeFileSync(path, bytes)

    expect(parseConfig(['--config', path]).labels).toEqual(new Map([['city', 'Köln']]))
  },
)

describe('invalid settings are refused by name', () => {
  test.each<[readonly string[], RegExp]>([
    [['--nonsense'], /Unknown option '--nonsense'/],
    [['leftover'], /leftover/],
    [['--state-dir'], /--state-dir/],
    [['--runtime', 'docker'], /--runtime "docker" must be one of containerd, process/],
    [['--log-level', 'loud'], /--log-level "loud" must be one of/],
    [['--api', '/run/x.sock'], /--api "\/run\/x\.sock" is neither/],
    [['--api', 'unix://relative'], /--api "unix:\/\/relative" is neither/],
    [['--api', 'tcp://'], /--api "tcp:\/\/" is neither/],
    [['--api-name', 'a b'], /--api-name "a b" is not a valid host name/],
    [['--kept-logs-max-size', 'much'], /--kept-logs-max-size "much" is not a valid amount/],
    [['--audit-max-size', '1k'], /--audit-max-size "1k" is not a size/],
    [['--audit-max-age', 'soon'], /--audit-max-age "soon" is not a duration/],
    [['--audit-log-driver', 'local'], /--audit-log-driver "local" must be one of/],
    [['--audit-log-driver', 'gelf'], /gelf-address/],
    [['--audit-log-opt', 'tag=a'], /needs --audit-log-driver/],
    [['--api-tls-ca', 'ca.pem'], /must be used together/],
    [['--min-api-version', '1.23'], /--min-api-version "1\.23" must be one of 1\.24 to 1\.55/],
    [['--label', '=a'], /--label "=a" has no key/],
    [['--label', 'a=b\nc'], /--label "a" has a line break or NUL/],
    [['--node-generic-resource', 'GPU'], /--node-generic-resource: generic resource "GPU"/],
    [
      ['--reserve-cpu', 'all'],
      /--reserve-cpu "all" is not a valid amount: write a number like 0\.5/,
    ],
    [['--reserve-memory', '1x'], /--reserve-memory "1x" is not a valid amount/],
    [['--listen', '10.0.0.1:x'], /--listen "10\.0\.0\.1:x" is not a valid address/],
    [
      ['--raft-listen', '10.0.0.1:99999'],
      /--raft-listen "10\.0\.0\.1:99999" is not a valid address/,
    ],
    [['--wireguard-port', '65530'], /--wireguard-port "65530" is not a UDP port from 1 to 65526/],
    [['--metrics', 'nowhere'], /--metrics "nowhere" is not a valid address/],
    [['--registry-mirror', 'mirror'], /--registry-mirror "mirror" is not a valid URL/],
    [['--manager-addr', 'a:b:c'], /--manager-addr "a:b:c" is not a valid address/],
    [['--docker-engine', 'tcp://a:1'], /--docker-engine "tcp:\/\/a:1" is not the socket/],
    [['--api', 'unix:///a', '--docker-engine', 'unix:///a'], /is not the socket of a Docker/],
    [['--image-exchange', 'maybe'], /--image-exchange "maybe" must be one of on, off/],
    [['--insecure-registry', 'http://r'], /--insecure-registry "http:\/\/r" is neither HOST/],
    [['--insecure-registry', '10.0.0.0/33'], /"10\.0\.0\.0\/33" is neither HOST/],
  ])('%j', (args, message) => {
    expect(() => parseConfig(args)).toThrow(message)
  })

  test.each<[unknown, RegExp]>([
    ['not JSON', /is not valid JSON: line 1, column 1/],
    ['{\n\u00A0"label": []}', /line 2, column 1: .*a no-break space \(U\+00A0\)/],
    ['{\n\u201Clabel\u201D: []}', /line 2, column 1: .*straight double quotes/],
    ['{\n"state-dir": "/data\u00A0"}', /line 2: .*a no-break space/],
    ['{\n"\u200Blisten": ""}', /line 2: .*an invisible character \(U\+200B\)/],
    ['{"label": ["a=1"], "label": ["b=2"]}', /has "label" twice/],
    [[], /must hold a JSON object/],
    ['null', /must hold a JSON object/],
    [{ nonsense: 'x' }, /"nonsense" is not a known setting/],
    [{ config: 'other.json' }, /"config" is not a known setting/],
    [{ listen: 2377 }, /"listen" must be a string/],
    [{ label: [1] }, /"label" must be a list of strings/],
    [{ runtime: 'docker' }, /--runtime "docker" must be one of/],
  ])('a config file containing %j', (content, message) => {
    const path = file(content)

    expect(() => parseConfig(['--config', path])).toThrow(message)
  })

  test('a missing config file', () => {
    expect(() => parseConfig(['--config', '/nonexistent.json'])).toThrow(/\/nonexistent\.json/)
  })
})

test('tcp needs all three TLS files', () => {
  const tls = ['--api-tls-ca', 'a', '--api-tls-cert', 'c', '--api-tls-key', 'k']

  expect(parseConfig(['--api', 'tcp://0.0.0.0:2376', ...tls]).apiTls).toEqual({
    ca: 'a',
    cert: 'c',
    key: 'k',
  })
})

test('a rebuild can be requested by flag, not in the file', () => {
  expect(parseConfig([]).isRebuild).toBe(false)
  expect(parseConfig(['--rebuild']).isRebuild).toBe(true)
  expect(() => parseConfig(['--config', file({ rebuild: 'true' })])).toThrow(
    '"rebuild" is not a known setting',
  )
})
