/** Tests which addresses are tried for a registry and its mirrors, and in what order. */
import { expect, test } from 'vitest'
import { listEndpoints, type RegistryOptions } from './endpoint.ts'
import { NO_HOST_CONFIG } from './host-config.ts'

const options: RegistryOptions = {
  mirrors: new Map([['docker.io', ['https://mirror.local/hub/', 'http://127.0.0.1:5000/v2/']]]),
  insecureRegistries: ['old.example:5000', '10.1.0.0/16', 'fd00::/8'],
}

test.each([
  ['ghcr.io', ['https://ghcr.io/v2/ origin']],
  [
    'docker.io',
    [
      'https://mirror.local/hub/v2/',
      'http://127.0.0.1:5000/v2/ insecure',
      'https://registry-1.docker.io/v2/ origin',
    ],
  ],
  [
    'old.example:5000',
    ['https://old.example:5000/v2/ insecure origin', 'http://old.example:5000/v2/ insecure origin'],
  ],
  [
    'localhost:5001',
    ['https://localhost:5001/v2/ insecure origin', 'http://localhost:5001/v2/ insecure origin'],
  ],
  ['old.example', ['https://old.example/v2/ origin']],
  ['10.1.2.3', ['https://10.1.2.3/v2/ insecure origin', 'http://10.1.2.3/v2/ insecure origin']],
  ['10.2.2.3:5000', ['https://10.2.2.3:5000/v2/ origin']],
  [
    '[fd00::1]:5000',
    ['https://[fd00::1]:5000/v2/ insecure origin', 'http://[fd00::1]:5000/v2/ insecure origin'],
  ],
  ['127.evil.example', ['https://127.evil.example/v2/ origin']],
])('listEndpoints of %s', (registry, expected) => {
  const found = listEndpoints(registry, options).map((endpoint) =>
    [
      endpoint.base.href,
      ...(endpoint.insecure ? ['insecure'] : []),
      ...(endpoint.isOrigin ? ['origin'] : []),
    ].join(' '),
  )

  expect(found).toEqual(expected)
})

test('listEndpoints puts the registry’s own folder before the mirrors of the flags', () => {
  const entry = NO_HOST_CONFIG.server
  const config = {
    mirrors: [
      { ...entry, address: 'https://near', canResolve: false, skipsVerify: true },
      { ...entry, address: 'https://far/hub/api', isWhole: true },
    ],
    server: { ...entry, address: 'http://real.example' },
  }

  const found = listEndpoints('docker.io', options, config)

  expect(found.map(({ base }) => base.href)).toEqual([
    ...['https://near/v2/', 'https://far/hub/api/'],
    ...['https://mirror.local/hub/v2/', 'http://127.0.0.1:5000/v2/', 'http://real.example/v2/'],
  ])
  expect(found[0]).toMatchObject({ canResolve: false, canPull: true, insecure: true })
  expect(found.filter(({ isOrigin }) => isOrigin)).toHaveLength(1)
})

test('listEndpoints refuses an invalid address of a mirror', () => {
  const broken = { ...options, mirrors: new Map([['docker.io', ['ftp://x']]]) }

  expect(() => listEndpoints('docker.io', broken)).toThrow('invalid registry address "ftp://x"')
})

test('listEndpoints treats a host in hosts.toml as the registry if it has its address', () => {
  const entry = NO_HOST_CONFIG.server
  const config = {
    mirrors: ['https://r.example', 'https://mirror.example'].map((address) => ({
      ...entry,
      address,
    })),
    server: { ...entry, address: 'https://r.example' },
  }

  const found = listEndpoints('r.example', { ...options, mirrors: new Map() }, config)

  expect(found.map(({ base, isOrigin }) => [base.host, isOrigin])).toEqual([
    ['r.example', true],
    ['mirror.example', false],
    ['r.example', true],
  ])
})
