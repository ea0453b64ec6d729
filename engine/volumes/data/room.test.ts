/** Tests when snapshots must give way to a task's writes. */
import { expect, test } from 'vitest'
import { RoomWatch } from './room.ts'

test.each([
  [[90, 30], 'none'],
  [[20, 19, 18], 'none'],
  [[45, 33, 21], 'all'],
  [[45, 21, 21, 21, 21, 21, 21], 'none'],
  [[9, 9], 'idle'],
  [[2], 'unused'],
])('with %j percent free every two seconds, the shortage is %s', (free, shortage) => {
  const room = new RoomWatch()

  const judged = free.map((freeBytes, at) => room.judge({ freeBytes, totalBytes: 100 }, at * 2_000))

  expect(judged.at(-1)).toBe(shortage)
})
