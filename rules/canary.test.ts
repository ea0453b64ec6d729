/** Tests how the settings of a canary are read. */
import { expect, test } from 'vitest'
import { parseCanary } from './canary.ts'

test.each([
  ['0%', { percent: 0, isAutomatic: false }],
  ['10%,promote=auto', { percent: 10, isAutomatic: true, observeMs: 60_000, requests: 200 }],
  ['promote=auto, 5%, observe=1m30s, requests=9', { percent: 5, observeMs: 90_000, requests: 9 }],
])('%s is read', (text, settings) => {
  expect(parseCanary(text)).toMatchObject(settings)
})

test.each([
  ['10', 'invalid share "10"'],
  ['101%', 'invalid share'],
  ['0.5%', 'invalid share'],
  ['promote=auto', 'needs a share'],
  ['5%,6%', '"share" is given twice'],
  ['5%,weight=1', 'invalid option "weight"'],
  ['5%,promote=yes', 'use auto or manual'],
  ['5%,observe=1m', 'need the promotion "auto"'],
  ['5%,promote=auto,observe=0', 'invalid observation time'],
  ['5%,promote=auto,requests=0', 'invalid number of requests'],
  ['100%,promote=auto', 'no requests to compare'],
])('%s is refused', (text, cause) => {
  expect(() => parseCanary(text)).toThrow(cause)
})
