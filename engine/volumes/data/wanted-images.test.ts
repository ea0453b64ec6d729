/** Tests how often a node tries to pull an image that a volume's move needs. */
import { expect, test } from 'vitest'
import { SwarmError } from '../../../lib/errors.ts'
import { silentLog } from '../../../lib/log.ts'
import { emptyVolumeOrder, emptyWantedImage } from '../../../proto/gen/volumes.ts'
import { WantedImages } from './wanted-images.ts'

const images = [{ ...emptyWantedImage, image: 'db:1' }]
const order = { ...emptyVolumeOrder, images, needsImages: true }
const FAILED = 'the image db:1 cannot be pulled: no answer'

test.each([
  { failures: 2, retriable: true, pulls: 3, result: 'pulled' },
  { failures: 9, retriable: true, pulls: 4, result: FAILED },
  { failures: 9, retriable: false, pulls: 1, result: FAILED },
])('$failures failures (temporary: $retriable) cause $pulls pulls', async (row) => {
  let pulls = 0
  const provideImage = async (): Promise<void> => {
    pulls += 1
    if (pulls <= row.failures)
      throw new SwarmError('unavailable', 'no answer', { retriable: row.retriable })
  }
  const wanted = new WantedImages({ provideImage, log: silentLog, pauseMs: 0 })

  const result = await wanted.provide(order, new AbortController().signal).then(
    () => 'pulled',
    (error: Error) => error.message,
  )

  expect([result, pulls]).toEqual([row.result, row.pulls])
})
