/** Tests which snapshots a standby lists and offers. */
import { mkdir, mkdtemp, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { silentLog } from '../../../lib/log.ts'
import { NEWEST_SNAPSHOT } from '../../../rules/volume-settings.ts'
import { BlockFiles } from '../blocks/block-files.ts'
import type { Commands } from '../commands.ts'
import { Copies } from './copies.ts'
import { Inventory } from './inventory.ts'
import { writeMarker } from './marker.ts'
import { type Pool, Pools } from './pools.ts'
import { getSnapshotPath, listSnapshots, takeSnapshot } from './snapshots.ts'
import { chooseSnapshot } from './standby-snapshots.ts'

describe('the disk of a standby', () => {
  /** Plain folders stand in for subvolumes. `origins` is what btrfs says about them. */
  async function withSnapshots(names: readonly string[], origins: readonly string[] = []) {
    const directory = await mkdtemp(join(tmpdir(), 'tsswarm-standby-'))
    onTestFinished(() => rm(directory, { recursive: true }))
    const folder = join(directory, 'pools/data/host-1')
    const pool: Pool = { name: 'data', folder, root: join(folder, 'root'), image: undefined }
    for (const name of names) await mkdir(getSnapshotPath(pool, name), { recursive: true })
    const live = { pool, path: join(pool.root, 'data/live') }
    await mkdir(live.path, { recursive: true })
    const host: Commands = {
      run: async (argv) => {
        if (argv.includes('snapshot')) await mkdir(argv.at(-1) ?? '')
        return { exitCode: 0, stdout: argv.includes('-R') ? origins.join('\n') : '', stderr: '' }
      },
    }
    return { directory, host, live, pools: new Pools(host, directory, silentLog) }
  }

  test.each([
    ['lists a snapshot that has arrived after', 'v.1.10.a', ['live', 'standby']],
    ['does not list', 'v.1.20.b', ['live']],
  ])('%s the snapshot from which a copy was made', async (_name, source, kinds) => {
    const names = ['v.1.10.a', 'v.1.20.b']
    const { directory, host, live, pools } = await withSnapshots(names, [
      ...names.map(
        (name) =>
          `parent_uuid - received_uuid sent uuid ${name} path host-1/root/snapshots/${name}/data`,
      ),
      `parent_uuid ${source} received_uuid - uuid live path host-1/root/data/live`,
    ])
    const folder = join(directory, 'named/data')
    await mkdir(folder, { recursive: true })
    await symlink(live.path, join(folder, '_data'))
    await writeMarker(folder, { volumeId: 'v', name: 'data', epoch: 2, jobId: 'c' })
    const blocks = new BlockFiles({ host, directory, runDirectory: directory })
    const options = { host, directory, pools, blocks, log: silentLog }

    const found = await new Inventory({ ...options, copies: new Copies(options) }).list()

    expect(found.map(({ copy }) => copy.kind)).toEqual(kinds)
  })

  test('offers the snapshot that it has received, not a later one of its own data', async () => {
    const { host, live, pools } = await withSnapshots(['v.1.10.a'])
    await takeSnapshot(host, live, 'v.2.20.b')
    const snapshots = await listSnapshots([live.pool])

    const chosen = await chooseSnapshot(pools, snapshots, NEWEST_SNAPSHOT)

    expect([snapshots.length, chosen?.name]).toEqual([2, 'v.1.10.a'])
  })
})
