/** Tests how the forms for tokens and containers become requests and commands. */
import { expect, test } from 'vitest'
import { describeRun, splitWords, statusOfContainer } from './containers.js'
import { describeChange, toForm } from './tokens.js'

const TOKEN = {
  ID: 'id',
  Name: 'ci',
  Role: 'deploy',
  Stacks: ['shop'],
  Labels: { team: 'a=b' },
  Grants: ['api-socket'],
  CreatedAt: '',
  HasCertificate: false,
  ExpiresAt: '2030-01-01T00:00:00Z',
  Quota: { Tasks: 5, NanoCPUs: 0, MemoryBytes: 1_000_001 },
}

test('the form of a token sends only what the user has changed', () => {
  const form = toForm(TOKEN)

  expect(describeChange(form, TOKEN)).toEqual({ body: {}, flags: [] })
  expect(describeChange({ ...form, grant: '', expires: '', 'max-cpu': '1.5' }, TOKEN)).toEqual({
    body: { Grants: [], LifetimeSeconds: 0, Quota: { ...TOKEN.Quota, NanoCPUs: 1.5e9 } },
    flags: ['--clear', 'grant', '--clear', 'expires', '--max-cpu', '1.5'],
  })
})

test('the form limits a token to previews', () => {
  expect(describeChange({ ...toForm(TOKEN), 'previews-only': 'true' }, TOKEN)).toEqual({
    body: { PreviewsOnly: true },
    flags: ['--previews-only'],
  })
})

test('a new token gets the limits in its form, unless it is an administrator', () => {
  const form = { ...toForm(), stack: 'shop, blog', label: ' team=a=b \n\n' }
  const LifetimeSeconds = 90 * 86_400

  expect(describeChange(form).body).toEqual({
    Role: 'view',
    Stacks: ['shop', 'blog'],
    Labels: TOKEN.Labels,
    LifetimeSeconds,
  })
  expect(describeChange({ ...form, role: 'admin' }).body).toEqual({
    Role: 'admin',
    LifetimeSeconds,
  })
})

test.each([
  ['', []],
  [' sleep  1d ', ['sleep', '1d']],
  [`sh -c 'echo "$A"; x\\y'`, ['sh', '-c', 'echo "$A"; x\\y']],
  ['a"b \\"c\\n"d e\\ f ""', ['ab "c\\nd', 'e f', '']],
  ["echo it's", undefined],
  ['echo \\', undefined],
])('the command %j has the words %j', (line, words) => {
  expect(splitWords(line)).toEqual(words)
})

const RUN = { name: '', image: 'web', command: '', ports: '', volumes: '', env: '', restart: 'no' }

test("a container gets its ports, and keeps the image's command if the form has none", () => {
  const { body, error } = describeRun({ ...RUN, ports: '80:80 127.0.0.1:81:80, 53:53/udp' })

  expect(error).toBe('')
  expect(body).not.toHaveProperty('Cmd')
  expect(body.HostConfig.PortBindings).toEqual({
    '80/tcp': [
      { HostIp: '', HostPort: '80' },
      { HostIp: '127.0.0.1', HostPort: '81' },
    ],
    '53/udp': [{ HostIp: '', HostPort: '53' }],
  })
})

test.each([
  [{ ports: '80' }, 'the port "80"'],
  [{ volumes: 'data' }, 'the volume "data"'],
  [{ command: '"' }, 'not closed'],
])('the form for a container refuses %j', (fields, cause) => {
  expect(describeRun({ ...RUN, ...fields }).error).toContain(cause)
})

test('only a container that ended badly looks failed', () => {
  const tones = [0, 143, 3].map((code) => statusOfContainer('exited', code, false).tone)

  expect(tones).toEqual(['stopped', 'stopped', 'failed'])
})
