/** Tests how providers are recognised, and that the guide has the rows of the table. */
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { getProvider, PROVIDERS } from './providers.ts'

const ADDRESSES = {
  managed: 'yes',
  hosted: 'domains only with Workspace',
  lasting: 'domains only with a group',
  'off-by-default': 'not by default',
  absent: 'no',
}

test('the guide has a row for each provider', () => {
  const guide = readFileSync(new URL('../../docs/sign-in.md', import.meta.url), 'utf8')
  const [table = ''] = guide.slice(guide.indexOf('| provider |')).split('\n\n')
  const rows = PROVIDERS.map((provider) => [
    provider.name,
    provider.example,
    ADDRESSES[provider.email],
    provider.groupsNote,
    provider.parameters['prompt'] === 'consent' ? 'yes' : 'no',
    `${provider.refresh}${provider.isRevocationSafe ? ', revoked' : ''}`,
  ])

  expect(table.split('\n').slice(2)).toEqual(rows.map((cells) => `| ${cells.join(' | ')} |`))
})

test.each([
  ['https://ACCOUNTS.google.com:443/', 'Google'],
  ['https://login.microsoftonline.us/1/v2.0', 'Microsoft Entra'],
  ['https://sts.windows.net/1/', 'Microsoft Entra'],
  ['https://id.test/auth/realms/staff', 'Keycloak'],
  ['https://a.okta.com/oauth2/default', 'Okta'],
  ['https://accounts.google.com.id.test', 'Dex'],
  ['https://id.test/gitlab.com/', 'Dex'],
  ['no URL', 'Dex'],
])('the issuer %s gets the row of %s', (issuer, name) => {
  expect(getProvider(issuer).name).toBe(name)
})
