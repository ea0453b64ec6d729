/** Tests how the form for a Git repository becomes settings, a secret and a command. */
import { expect, test } from 'vitest'
import { canKeepSecret, describeFollowing, parseRoutes, toGitForm } from './git-form.js'

const STORED = {
  Repository: 'https://git.test/a.git',
  Branch: 'live',
  Env: { A: 'b' },
  Prune: true,
  Interval: 0,
  CredentialsSecret: 'old',
  WebhookSecret: 'hook',
}
const NEW = { stored: undefined, keepsSecret: false, secretName: 'new' }
const FILLED = { token: 'token ', authority: 'CA', privateKey: 'KEY\n\n', serverKey: 'host key' }

test.each([
  ['https://git.test/a.git', 'token\nCA\n'],
  ['git@git.test:a.git', 'KEY\nhost key\n'],
  ['ssh://git.test/a.git', 'KEY\nhost key\n'],
])('the secret for %s has only the credentials of that protocol', (repository, text) => {
  const { body, secrets } = describeFollowing({ ...toGitForm(), ...FILLED, repository }, NEW)

  expect([body.CredentialsSecret, secrets]).toEqual(['new', [{ name: 'new', text }]])
})

test('a public repository needs no secret, and the command hides a login in its address', () => {
  const form = { ...toGitForm(), repository: 'https://ada:pw@git.test/a', files: 'a.yml, b.yml,' }
  const { secrets, flags } = describeFollowing(form, NEW)

  expect(secrets).toEqual([])
  expect(flags.join(' ')).toBe('--repository https://git.test/a --file a.yml --file b.yml')
})

test('a change keeps the settings that the form does not show', () => {
  const context = { ...NEW, stored: STORED, keepsSecret: true }
  const { body, flags } = describeFollowing(toGitForm(STORED), context)

  expect(body).toEqual({ ...STORED, Files: [] })
  expect(flags.join(' ')).toBe(
    '--repository https://git.test/a.git --branch live --credentials-secret old --webhook-secret hook --interval 0s --env A=b --prune',
  )
})

test.each([
  ['https://git.test/b.git', true],
  ['https://git.test.example/a.git', false],
  ['https://git.test:444/a.git', false],
  ['git@git.test:a.git', false],
])('the stored secret serves %s: %s', (repository, canKeep) => {
  expect(canKeepSecret(STORED, repository)).toBe(canKeep)
})

test('each route needs its service', () => {
  expect(parseRoutes('\nweb = a.test/api,auth=x\n')).toEqual([
    { Service: 'web', Route: 'a.test/api,auth=x' },
  ])
  expect(() => parseRoutes('web=a.test\nb.test,auth=x')).toThrow('route 2 names no service')
})
