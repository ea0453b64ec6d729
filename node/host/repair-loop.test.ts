/** Tests when the repairs of the network start. */
import { afterEach, expect, test, vi } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { startRepairLoop } from './repair-loop.ts'

afterEach(() => void vi.useRealTimers())

test.each([
  ['a fast host repairs every ten seconds', 1, [10, 20, 30]],
  ['a slow host repairs a fifth of the time', 12, [10, 70, 130]],
  ['repairs never overlap', 150, [10, 160, 310]],
])('%s, also after failures', async (_, seconds, wanted) => {
  vi.useFakeTimers()
  const starts: number[] = []
  const repair = async (): Promise<void> => {
    starts.push(Math.round(performance.now() / 1_000))
    await new Promise((resolve) => setTimeout(resolve, seconds * 1_000))
    throw new Error('a command failed')
  }

  startRepairLoop(repair, silentLog)
  await vi.advanceTimersByTimeAsync(400_000)

  expect(starts.slice(0, 3)).toEqual(wanted)
})
