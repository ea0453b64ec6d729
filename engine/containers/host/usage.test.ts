/**
 * Tests how a container's resource usage is computed from the kernel's files, for both cgroup
 * versions.
 */
import { expect, test } from 'vitest'
import { parseUsage, type UsageTexts } from './usage.ts'

const FIRST: Readonly<Record<string, string>> = {
  'cpuacct/cpuacct.usage': '3000000000\n',
  'cpuacct/cpuacct.stat': 'user 200\nsystem 100\n',
  'memory/memory.usage_in_bytes': '5000\n',
  'memory/memory.limit_in_bytes': '9223372036854771712\n',
  'memory/memory.stat': 'inactive_file 1\ntotal_inactive_file 2000\n',
  'pids/pids.current': '4\n',
  'pids/pids.max': 'max\n',
  'blkio/blkio.throttle.io_service_bytes_recursive':
    '8:0 Read 10\n8:0 Write 20\n8:16 Read 1\nTotal 31\n',
}
const SECOND: Readonly<Record<string, string>> = {
  '/cpu.stat': 'usage_usec 3000000\nuser_usec 2000000\nsystem_usec 1000000\n',
  '/memory.current': '5000\n',
  '/memory.max': 'max\n',
  '/memory.stat': 'anon 3000\ninactive_file 2000\n',
  '/pids.current': '4\n',
  '/pids.max': 'max\n',
  '/io.stat': '8:0 rbytes=10 wbytes=20 rios=1 wios=1\n8:16 rbytes=1 wbytes=0\n',
}
const DEV = `Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo
    lo:     100       1    0    0    0     0          0         0      100       1    0    0    0
  eth0:    1000      10    1    2    0     0          0         0     3000      30    3    4    0
`

function textsOf(version: 1 | 2, files: Readonly<Record<string, string>>): UsageTexts {
  return {
    version,
    cgroup: (hierarchy, file) => files[`${hierarchy}/${file}`] ?? '',
    host: 'cpu  1 2 3 4 5 6 7 8 100 100\ncpu0 1 2 3 4 5 6 7 8 0 0\n',
    interfaces: DEV,
    hostMemoryBytes: 8_000,
    cpus: 2,
    nowMs: 7,
  }
}

test.each([[1, FIRST] as const, [2, SECOND] as const])(
  'parses cgroup v%i usage',
  (version, files) => {
    expect(parseUsage(textsOf(version, files))).toEqual({
      atMs: 7,
      hostCpuUs: 360_000,
      cpus: 2,
      unified: version === 2,
      cpuUs: 3e6,
      cpuUserUs: 2e6,
      cpuSystemUs: 1e6,
      memoryBytes: 5_000,
      memoryFileBytes: 2_000,
      memoryLimitBytes: 8_000,
      processes: 4,
      processesLimit: 0,
      readBytes: 11,
      writtenBytes: 20,
      interfaces: [
        {
          name: 'eth0',
          receivedBytes: 1_000,
          receivedPackets: 10,
          receivedErrors: 1,
          receivedDropped: 2,
          sentBytes: 3_000,
          sentPackets: 30,
          sentErrors: 3,
          sentDropped: 4,
        },
      ],
    })
  },
)

test('missing files count as no usage', () => {
  const usage = parseUsage({ ...textsOf(2, {}), interfaces: '' })

  expect(usage).toMatchObject({ cpuUs: 0, memoryBytes: 0, memoryLimitBytes: 8_000, interfaces: [] })
})
