/** Tests the disk on which the tests of power cuts rely. */

import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { unmountBelow } from '../../deploy/quickstart/processes.ts'
import { VolatileDisk } from './volatile-disk.ts'

test('a power cut keeps only flushed writes, also if another mount namespace has the disk', async () => {
  const cwd = mkdtempSync('/var/tmp/tsswarm-disk-')
  const point = join(cwd, 'point')
  const disk = new VolatileDisk(join(cwd, 'disk'), point, 1)
  const other = spawn('unshare', ['--mount', 'sh', '-c', 'echo; exec cat'])
  onTestFinished(() => {
    other.kill()
    unmountBelow([cwd])
    rmSync(cwd, { recursive: true })
  })
  await once(other.stdout, 'data')
  const write = (input: string, flags: string): unknown =>
    execFileSync(
      'dd',
      ['of=point/file', 'bs=4k', 'oflag=direct', 'status=none', `conv=sync,${flags}`],
      { cwd, input },
    )
  write('flushed', 'fsync')
  write('cached', 'notrunc')

  disk.cutPower()
  unmountBelow([point])
  await disk.restorePower()

  expect(readFileSync(join(point, 'file'), 'utf8')).toMatch(/^flushed/)
})
