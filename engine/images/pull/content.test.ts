/** Tests the writing of a blob that another pull is writing too. */
import { expect, test } from 'vitest'
import { SwarmError } from '../../../lib/errors.ts'
import type { ContainerdClient } from '../../containerd/client.ts'
import { Content } from './content.ts'

test('a write waits for another writer of the same blob', async () => {
  const locked = new SwarmError('unavailable', 'ref tsswarm/1/blob-sha256:1 locked for 309ms')
  const answers = [locked, locked, new SwarmError('already-exists', 'it exists')]
  const write = () => ({
    send: async () => undefined,
    cancel: () => undefined,
    [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(answers.shift()) }),
  })
  const client = { content: { write, info: async () => ({ info: { size: 1 } }) } }

  await new Content(client as unknown as ContainerdClient).write({
    descriptor: { digest: 'sha256:1', sizeBytes: 1 },
    labels: new Map(),
    leaseId: 'lease',
    open: () => Promise.reject(new Error('the other writer has stored it')),
    signal: new AbortController().signal,
  })

  expect(answers).toEqual([])
})
