/** Tests that the former spellings of Compose keys mean the same as the present ones. */
import { expect, test } from 'vitest'
import { Budget } from './budget.ts'
import { loadText } from './project.ts'

const WEB = 'services: { web: { image: x, volumes: ["db:/v"] } }\nvolumes: { db: {} }'
const load = (...files: readonly string[]) =>
  loadText({ name: 'shop', text: [WEB, ...files].join('\n---\n'), budget: new Budget() })
const backup = (keys: string) =>
  `volumes: { db: { x-tsswarm: { backup: { to: /b, password_secret: p, ${keys} } } } }`

test.each([
  [
    'x-tsswarm-follow: { repository: r, interval: 1d }',
    'x-tsswarm: { follow: { repository: r, interval: 1d } }',
  ],
  [
    'x-tsswarm-registries: { a.io: { helper: h, renew_every: 1d } }',
    'x-tsswarm: { registries: { a.io: { helper: h, renew_interval: 1d } } }',
  ],
  [backup('every: 1d'), backup('interval: 1d')],
  [backup('check_every: 1d'), backup('check_interval: 1d')],
])('%s means %s, and each overrides the other', (former, present) => {
  const { model } = load(present)

  expect(JSON.stringify(model)).toContain('interval":"24h')
  expect(load(former).model).toEqual(model)
  expect(load(former.replace('1d', '2d'), present).model).toEqual(model)
  expect(load(present.replace('1d', '2d'), former).model).toEqual(model)
})

test('both spellings in one file are refused', () => {
  expect(() => load(backup('every: 1d, interval: 2d'))).toThrow(
    'every is the former name of interval',
  )
})

test('a top-level x-tsswarm that only holds an anchor stays valid', () => {
  const { notices } = load(
    'x-tsswarm: &own { follow: tag }\nservices: { web: { x-tsswarm: *own } }',
  )

  expect(notices).toEqual([expect.stringContaining('has no effect')])
})
