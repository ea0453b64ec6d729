/**
 * Restores the backups that a released version made of a swarm and of a volume.
 * `test/conformance/released` opens the rest of the recorded data.
 */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { mustTsswarm, TSSWARM, tsswarm } from '../../deploy/quickstart/cluster.ts'
import {
  FOLDER,
  listExpected,
  listReleases,
  RECORDED_FOLDER,
} from '../conformance/released/released.ts'
import { asList, openCluster } from './cluster.ts'

const releases = listReleases().filter((release) => existsSync(join(release, 'swarm.backup')))

/** Writes a launcher whose daemon has the former home's name, and sees the recorded repository. */
function writeLauncher(release: string): string {
  const folder = mkdtempSync('/var/tmp/tsswarm-released-')
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const script = `#!/bin/sh
exec unshare --mount --uts sh -ec 'hostname h2; mount -t tmpfs tmpfs /var/lib; mkdir ${RECORDED_FOLDER}
  tar -xJf "${release}/backups.tar.xz" -C ${RECORDED_FOLDER}; exec "$@"' sh "${TSSWARM}" "$@"`
  writeFileSync(join(folder, 'tsswarm'), script, { mode: 0o755 })
  return join(folder, 'tsswarm')
}

test(releases.length === 0 ? `absent, looked for in ${FOLDER}` : 'backups are recorded', () => {
  if (process.env['CI'] !== undefined) expect(releases).not.toEqual([])
})

test.each(releases)('a new host restores the swarm and the volume of %s', async (release) => {
  const program = writeLauncher(release)
  const cluster = await openCluster(73, { hosts: 1, managers: 1, strangers: 1, program })
  onTestFinished(() => cluster.close())
  const host = cluster.host(1)

  const { stdout, stderr } = await tsswarm(
    host,
    ['init', '--restore', join(release, 'swarm.backup'), '--yes'],
    {
      TSSWARM_BACKUP_PASSWORD: 'throwaway',
    },
  )

  expect(stdout, stderr).toContain('Volume shop_rows was restored on h2')
  for (const list of ['services', 'secrets', 'configs'])
    expect(
      asList(await cluster.call(host, 'GET', `/${list}`))
        .map(({ ID }) => ID)
        .sort(),
    ).toEqual(
      listExpected(release, list)
        .map(({ ID }) => ID)
        .sort(),
    )
  // Only the backup has the image of this service.
  await cluster.untilRunning(host, 'built', 2)
  await cluster.untilRunning(host, 'shop_db', 1)
  // The task would write a missing file anew, so only its time shows that it was restored.
  const look = 'cat /rows/a /run/secrets/pw; date -ur /rows/a +%FT%R'
  expect(await mustTsswarm(host, 'task', 'exec', 'shop_db.1', 'sh', '-c', look)).toMatch(
    /^first-row\ntwo\n2026-12-31T15:36/,
  )
})
