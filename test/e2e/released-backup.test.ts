/**
 * Restores the backups that a released version made of a swarm and of a volume, and a swarm with
 * production settings from its recovery file.
 * `test/conformance/released` opens the rest of the recorded data.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { mustTsswarm, TSSWARM, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import { member } from '../api-client.ts'
import {
  type Json,
  listExpected,
  listReleases,
  RECORDED_FOLDER,
} from '../conformance/released/released.ts'
import { asList, openCluster } from './cluster.ts'
import { BareHosts } from './machine-hosts.ts'
import { buildOwnArchive } from './release-archive.ts'

const RECOVERY_FILE = 'production-recovery.txt'

const releases = listReleases().filter((release) => existsSync(join(release, 'swarm.backup')))
const productions = releases.filter((release) => existsSync(join(release, RECOVERY_FILE)))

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

/** Leaves out the objects of the preview, because it expires on a fixed day. */
function listLastingIds(objects: readonly Json[]): readonly unknown[] {
  return objects
    .filter((each) => !String(member(each, 'Spec.Name')).startsWith('shop-pr-'))
    .map(({ ID }) => ID)
    .sort()
}

/** Returns when the released version's task wrote the file of the volume `shop_rows`. */
function readWrittenMinute(release: string): string {
  const list = ['--utc', '-tvJf', join(release, 'h2.tar.xz'), 'h2/volumes/named/shop_rows/_data/a']
  return (
    /\d{4}-\d\d-\d\d \d\d:\d\d/.exec(execFileSync('tar', list, { encoding: 'utf8' }))?.[0] ?? ''
  )
}

test('backups are recorded', () => {
  expect(productions).not.toEqual([])
})

test.each(releases)('a new host restores the swarm and the volume of %s', async (release) => {
  const program = writeLauncher(release)
  const cluster = await openCluster(73, { hosts: 1, managers: 1, strangers: 1, program })
  onTestFinished(() => cluster.close())
  const host = cluster.host(1)

  const { stdout, stderr } = await tsswarm(
    host,
    ['backup', 'restore', join(release, 'swarm.backup'), '--yes'],
    {
      TSSWARM_BACKUP_PASSWORD: 'throwaway',
    },
  )

  expect(stdout, stderr).toContain('Volume shop_rows was restored on h2')
  for (const list of ['services', 'secrets', 'configs'])
    expect(listLastingIds(asList(await cluster.call(host, 'GET', `/${list}`)))).toEqual(
      listLastingIds(listExpected(release, list)),
    )
  // Only the backup has the image of this service.
  await cluster.untilRunning(host, 'built', 2)
  await cluster.untilRunning(host, 'shop_db', 1)
  // The task would write a missing file anew, so only its time shows that it was restored.
  const look = 'cat /rows/a /run/secrets/pw; date -ur /rows/a "+%F %R"'
  expect(await mustTsswarm(host, 'task', 'exec', 'shop_db.1', 'sh', '-c', look)).toContain(
    `first-row\ntwo\n${readWrittenMinute(release)}`,
  )
})

test.each(productions)(
  'a bare host restores the production swarm of %s from its recovery file',
  async (release) => {
    const hosts = new BareHosts({ prefix: 'recovery', number: 132 }, ['a'], 'disk')
    onTestFinished(() => hosts.close())
    const [archive] = await Promise.all([buildOwnArchive(), hosts.start()])
    const backups = join(release, 'production-backups.tar.xz')
    hosts.runOn('a', `mkdir ${RECORDED_FOLDER}; tar -xJf '${backups}' -C ${RECORDED_FOLDER}`)
    // The service hello needs a host for each task, and the restore would wait for it in vain.
    const shrink = 'until tsswarm service scale --detach hello=1 >/dev/null 2>&1; do sleep 2; done'
    hosts.runOn('a', `setsid -f sh -c '${shrink}' </dev/null >/dev/null 2>&1`)

    const { status, output } = await hosts.runInTerminal(
      `tsswarm machine restore --allow-unsigned --archive '${archive.path}' '${join(release, RECOVERY_FILE)}' root@a.example.com`,
    )

    expect(status, output).toBe(0)
    expect(output).toMatch(/volume safe_rows was restored on a .*resumed the backups/s)
    expect(hosts.runOn('a', 'tsswarm info')).toMatch(/Production: +true/)
    // The task would write a missing file anew, so only its time shows that it was restored.
    const inTask = (command: string): string =>
      hosts.runOn('a', `tsswarm task exec safe_db.1 ${command}`)
    const [, backedUp = ''] = /safe_rows was restored .*made (\S+ \S+) UTC/.exec(output) ?? []
    const backedUpMs = Date.parse(`${backedUp}Z`)
    expect(inTask('cat /rows/a')).toBe('first-row\n')
    const writtenMs = 1_000 * Number(inTask('stat -c %Y /rows/a'))
    expect(Math.abs(writtenMs - backedUpMs)).toBeLessThan(2 * MINUTE_MS)
  },
  600_000,
)
