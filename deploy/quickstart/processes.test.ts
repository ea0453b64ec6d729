/** Tests how the quickstart treats the PID 0, which it records for a stopped daemon. */
import { afterEach, expect, test, vi } from 'vitest'
import { isAlive, kill } from './processes.ts'

afterEach(() => {
  vi.restoreAllMocks()
})

test('killing a stopped daemon sends no signal', () => {
  const send = vi.spyOn(process, 'kill').mockReturnValue(true)

  kill(0)

  expect(send).not.toHaveBeenCalled()
})

test('a stopped daemon is not alive on macOS', () => {
  vi.spyOn(process, 'kill').mockReturnValue(true)
  vi.spyOn(process, 'platform', 'get').mockReturnValue('darwin')

  expect(isAlive(0)).toBe(false)
})
