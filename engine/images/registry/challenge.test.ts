/** Tests how the client responds to registry authentication challenges. */
import { expect, test } from 'vitest'
import { basicAuthorization, parseChallenge } from './challenge.ts'

test('basicAuthorization supports non-ASCII characters', () => {
  const credentials = { username: 'ü', password: 'p', identityToken: '', registryToken: '' }

  expect(basicAuthorization(credentials)).toBe(`Basic ${Buffer.from('ü:p').toString('base64')}`)
})

test.each([
  [
    'Bearer realm="https://auth.docker.io/token",service="registry.docker.io",scope="repository:library/nginx:pull"',
    {
      scheme: 'bearer',
      realm: 'https://auth.docker.io/token',
      service: 'registry.docker.io',
      scope: 'repository:library/nginx:pull',
    },
  ],
  ['Basic realm="Registry Realm"', { scheme: 'basic', realm: 'Registry Realm' }],
  ['basic', { scheme: 'basic', realm: '' }],
  [
    'BEARER Realm=https://a/t , Service = s',
    { scheme: 'bearer', realm: 'https://a/t', service: 's' },
  ],
  [
    'Basic realm="a, Bearer b", Bearer realm="https://a/t",scope="repository:a:pull,push"',
    { scheme: 'bearer', realm: 'https://a/t', scope: 'repository:a:pull,push' },
  ],
  ['Bearer realm="q\\"uote"', { scheme: 'bearer', realm: 'q"uote' }],
  ['Bearer error="x", Basic realm="y"', { scheme: 'basic', realm: 'y' }],
])('parseChallenge of %s', (text, expected) => {
  expect(parseChallenge(text)).toMatchObject(expected)
})

test.each(['', 'Negotiate', 'Digest realm="x"', 'Bearer service="s"'])(
  'parseChallenge returns undefined for the unsupported "%s"',
  (text) => {
    expect(parseChallenge(text)).toBeUndefined()
  },
)
