/** Tests the search for OOM kills, with messages in the format of Linux 5.10 and later. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { listLoggedOomKills } from './kernel-log.ts'

function formatKill(id: string, program: string, pid: number): string {
  const scope = `/tsswarm.slice/tsswarm-abc1234-${id}.scope`
  return `6,901,976419141,-;oom-kill:constraint=CONSTRAINT_MEMCG,nodemask=(null),mems_allowed=0,oom_memcg=${scope},task_memcg=${scope},task=${program},pid=${pid},uid=0\n`
}

test('only the kills in the container’s own cgroup are found', () => {
  const folder = mkdtempSync(join(tmpdir(), 'kernel-log-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const path = join(folder, 'log')
  const other = '6,900,976400000,-;eth0: link becomes ready\n'
  writeFileSync(
    path,
    other + formatKill('t1', 'a,pid=7,uid=0', 1424) + formatKill('t2', 't1', 1503),
  )

  expect(listLoggedOomKills('t1', path)).toEqual([1424])
  expect(listLoggedOomKills('t3', path)).toEqual([])
})

test('a log that cannot be read has no kills', () => {
  expect(listLoggedOomKills('t1', '/nonexistent')).toEqual([])
})
