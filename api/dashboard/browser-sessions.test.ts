/** Tests the expiry and revocation of the dashboard's login links and sessions. */
import { expect, test } from 'vitest'
import {
  BrowserSessions,
  LINK_LIFE_MS,
  LOGINS_PER_TOKEN_MAX,
  SESSION_LIFE_MS,
} from './browser-sessions.ts'

const CI = { tokenId: 'ci', narrowedTo: 'view' }

test('a link expires, and a session expires later', () => {
  let nowMs = 0
  const sessions = new BrowserSessions(() => nowMs)
  const late = sessions.newLink(CI)
  const session = sessions.redeem(sessions.newLink(CI).code)

  nowMs = LINK_LIFE_MS
  expect(() => sessions.redeem(late.code)).toThrow('was already used or has expired')
  expect(sessions.getIdentity(session)).toEqual(CI)
  nowMs = SESSION_LIFE_MS
  expect(() => sessions.getIdentity(session)).toThrow('the session has ended')
})

test('the id, the code and the session of a link cannot replace each other', () => {
  const sessions = new BrowserSessions(() => 0)
  const { id, code } = sessions.newLink(CI)

  expect(() => sessions.redeem(id)).toThrow('the link')
  expect(() => sessions.getIdentity(code)).toThrow('the session')
  const session = sessions.redeem(code)
  expect(() => sessions.redeem(session)).toThrow('the link')
})

test('too many links for one token end only that token’s oldest session', () => {
  const sessions = new BrowserSessions(() => 0)
  const other = sessions.redeem(sessions.newLink({ ...CI, tokenId: 'other' }).code)
  const own = sessions.redeem(sessions.newLink(CI).code)

  for (let count = 0; count < LOGINS_PER_TOKEN_MAX; count++) sessions.newLink(CI)

  expect(() => sessions.getIdentity(own)).toThrow('the session has ended')
  expect(sessions.getIdentity(other).tokenId).toBe('other')
})
