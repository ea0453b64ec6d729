/** Tests when the leader asks which node for a copy. */
import { expect, test, vi } from 'vitest'
import { MINUTE_MS } from '../../lib/clock.ts'
import { silentLog } from '../../lib/log.ts'
import type { View } from '../../manager/store/view.ts'
import { cluster, storeWith } from '../../test/build.ts'
import { buildOf, holder, userOf } from '../../test/held-images.ts'
import { ImageCopier } from './image-copier.ts'

test('the leader asks one node at a time, and the next one after a failure', async () => {
  vi.useFakeTimers()
  const asked: string[] = []
  const first = Promise.withResolvers<void>()
  let view: View | undefined
  const copier = new ImageCopier({
    findLeaderView: () => view,
    log: silentLog,
    copyTo: ({ id }) => (asked.push(id) === 1 ? first.promise : new Promise(() => undefined)),
  })
  await vi.advanceTimersByTimeAsync(MINUTE_MS)

  view = storeWith({
    clusters: [cluster()],
    nodes: [holder('w1', [buildOf(1)]), holder('w2'), holder('m1')],
    services: [userOf(1)],
  }).view()
  await vi.advanceTimersByTimeAsync(MINUTE_MS)
  expect(asked).toEqual(['m1'])

  first.reject(new Error('the disk is too full'))
  await vi.advanceTimersByTimeAsync(MINUTE_MS)
  copier.close()
  expect(asked).toEqual(['m1', 'w2'])
})
