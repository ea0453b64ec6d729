/** Checks the image in docs/logins.md. `e2e/logins-guide.test.ts` follows that guide. */
import { expect, test } from 'vitest'
import { readGuideImage } from './e2e/oauth2-proxy.ts'

test('the guide names no oauth2-proxy with the known bypasses of its login', () => {
  const [, version = ''] = readGuideImage().split(':v')

  expect(version.localeCompare('7.15.3', 'en', { numeric: true })).toBeGreaterThanOrEqual(0)
})
