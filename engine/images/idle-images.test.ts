/** Tests the warning about unused images that no clean-up removes. */
import { expect, test } from 'vitest'
import { MIB } from '../../lib/amount.ts'
import { DAY_MS } from '../../lib/clock.ts'
import { newNodeImage } from '../../test/images.ts'
import { describeIdleImages } from './idle-images.ts'

const [OLD, NEW] = ['docker.io/library/shop:1', 'docker.io/library/shop:2']
const BASE = { chainId: 'base', sizeBytes: 1_024 * MIB }
const IMAGES = [OLD, NEW].map((name, at) =>
  newNodeImage(String(at), [name], { layers: [BASE, { chainId: name, sizeBytes: 512 * MIB }] }),
)

test('the warning has the size, the age and the command', () => {
  const idle = new Map([
    [OLD, 90 * DAY_MS],
    [NEW, 40 * DAY_MS],
  ])

  expect(describeIdleImages(IMAGES, idle)).toMatch(
    /for 40 days take 2GiB: .* 'tsswarm image rm shop:1 shop:2'/,
  )
})

test('layers that a used image shares are not worth a warning', () => {
  expect(describeIdleImages(IMAGES, new Map([[OLD, 90 * DAY_MS]]))).toBeUndefined()
})
