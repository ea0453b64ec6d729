/** Tests which container states allow access to the container's processes. */
import { expect, test } from 'vitest'
import { ContainerdInspection, type InspectionOptions } from './container-inspection.ts'

function inspect(status: string, signals: number[]): ContainerdInspection {
  const options = {
    lifecycle: { findProcess: async () => ({ status, pid: 7 }) },
    client: {
      tasks: { kill: async ({ signal }: { signal: number }) => void signals.push(signal) },
    },
  }
  return new ContainerdInspection(options as unknown as InspectionOptions)
}

test('a paused container gets signals like a running one, and an ended one gets none', async () => {
  const signals: number[] = []
  await inspect('running', signals).signal('t1', 15)
  await inspect('paused', signals).signal('t1', 9)

  await expect(inspect('stopped', signals).signal('t1', 1)).rejects.toThrow('t1 is not running')
  expect(signals).toEqual([15, 9])
})
