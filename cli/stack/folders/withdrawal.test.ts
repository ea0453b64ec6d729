/** Tests how a failed atomic deployment takes its uploads back. */
import { expect, test, vi } from 'vitest'
import { SwarmError } from '../../../lib/errors.ts'
import { withdrawUploads } from './withdrawal.ts'

async function withdraw(Users: readonly object[], ...refusals: readonly Error[]) {
  const remove = vi.fn().mockResolvedValue({ IsKept: true })
  for (const error of refusals) remove.mockRejectedValueOnce(error)
  const client = {
    ask: async () => ({ Home: { NodeID: 'n1' }, Users }),
    atNode: () => ({ accepting: () => ({ delete: remove }) }),
  }
  const world = { warn: vi.fn(), nowMs: () => 0, sleep: async () => undefined }
  await withdrawUploads(Object({ client, world }), [Object({ name: 'v', shown: './data' })])
  return { removals: remove.mock.calls.flat(), said: world.warn.mock.calls.join('\n') }
}

test('the volume is removed once the failed tasks have stopped', async () => {
  expect(await withdraw([], new SwarmError('already-exists', 'in use'))).toEqual({
    removals: ['/volumes/v', '/volumes/v'],
    said: expect.stringContaining('the upload of ./data was taken back, and is kept aside'),
  })
})

test('a volume that a service still mounts stays', async () => {
  expect(await withdraw([{ Service: 'web' }])).toEqual({ removals: [], said: '' })
})

test('a removal that is refused is reported, and does not hide the failure', async () => {
  const { said } = await withdraw([], new SwarmError('permission-denied', 'no right'))

  expect(said).toContain('the upload of ./data stays in volume v (no right)')
})
