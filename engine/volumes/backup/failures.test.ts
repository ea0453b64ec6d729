/** Tests that only damage counts as damage. */
import { expect, test } from 'vitest'
import { newFailure } from './failures.ts'

const VERDICT = 'Fatal: repository contains errors'

test.each([
  ['pack 1234: does not exist', 'data-loss'],
  ['error: Load(<index/12>): dial tcp 192.0.2.1:443: i/o timeout', 'unavailable'],
  ['Load(<data/12>): timeout\nciphertext verification failed', 'data-loss'],
])('a check that prints %j has the code %s', (text, code) => {
  expect(newFailure('/b', [...text.split('\n'), VERDICT]).code).toBe(code)
})
