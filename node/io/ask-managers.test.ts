/** Tests how long a node waits for its managers. The calls are fakes, so nothing is dialled. */
import { expect, test } from 'vitest'
import { type Code, SwarmError } from '../../lib/errors.ts'
import { askManagersPatiently } from './ask-managers.ts'
import { newSigner } from './signer.ts'

const MANAGERS = ['127.0.0.1:1', '127.0.0.1:2']
const { certificatePem, keyPem } = await newSigner().createRoot(Date.now())
const identity = { certificatePem, keyPem, rootPem: certificatePem }

test('a manager that needs ten seconds is heard after the others were tried', async () => {
  const deadlinesMs: number[] = []

  const answer = await askManagersPatiently(MANAGERS, identity, async (_, deadlineMs) => {
    deadlinesMs.push(deadlineMs)
    if (deadlineMs < 10_000) throw new SwarmError('deadline-exceeded', 'too late')
    return 'answer'
  })

  expect([answer, deadlinesMs]).toEqual(['answer', [5_000, 5_000, 30_000]])
})

test.each<[Code, number]>([
  ['unavailable', 2],
  ['permission-denied', 2],
  ['deadline-exceeded', 3],
])('managers that always fail with %s get %i calls', async (code, expected) => {
  let calls = 0

  const asked = askManagersPatiently(MANAGERS, identity, async () => {
    calls += 1
    throw new SwarmError(code, 'no answer')
  })

  await expect(asked).rejects.toThrow('no answer')
  expect(calls).toBe(expected)
})
