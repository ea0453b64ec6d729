/** Tests the warning about a Raft log that was set aside. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { DAY_MS } from '../../lib/clock.ts'
import { listOldRaftLogs } from './old-raft-logs.ts'

test('only a log that was set aside a month ago is named', async () => {
  const state = mkdtempSync(join(tmpdir(), 'tsswarm-state-'))
  onTestFinished(() => rmSync(state, { recursive: true }))
  for (const name of ['raft', 'raft.set-aside-1']) {
    mkdirSync(join(state, name))
    writeFileSync(join(state, name, 'segment'), Buffer.alloc(2_048))
  }

  expect(await listOldRaftLogs(state, Date.now() + 29 * DAY_MS)).toEqual([])
  expect(await listOldRaftLogs(state, Date.now() + 31.5 * DAY_MS)).toEqual([
    expect.stringMatching(/2KiB, set aside 31 days ago.*rm -r \S+raft.set-aside-1/),
  ])
})
