/**
 * The case `images` of `run.ts`. It measures what the leader writes for the backup that follows a
 * deployment, beside one that sends all images. Then the swarm's two hosts are lost, and a third one
 * must bring the built images back from that backup.
 */
import { createHash, randomBytes } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { mustTsswarm, tsswarm, waitFor } from '../../deploy/quickstart/cluster.ts'
import { MIB } from '../../lib/amount.ts'
import { assert } from '../../lib/assert.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import { parseRecoveryFile } from '../../rules/data/recovery-file.ts'
import { asJson, type Cluster, IMAGE } from '../../test/e2e/cluster.ts'
import { formatTable } from '../report.ts'

const BASE_BYTES = 200 * MIB
const RELEASE_BYTES = 5 * MIB
const DETACHED = ['--detach', '--stop-signal', 'SIGKILL']

export async function images(cluster: Cluster): Promise<void> {
  const [leader, builder, fresh] = [cluster.host(1), cluster.host(2), cluster.host(3)]
  const { folder } = cluster.state.place
  const run = (...args: readonly string[]): Promise<string> => mustTsswarm(leader, ...args)
  const build = async (name: string, from: string, bytes: number): Promise<string> => {
    const [context, data] = [join(folder, name), randomBytes(bytes)]
    mkdirSync(context)
    writeFileSync(join(context, name), data)
    writeFileSync(join(context, 'Dockerfile'), `FROM ${from}\nCOPY ${name} /\n`)
    await mustTsswarm(builder, 'build', '--tag', name, context)
    return `${createHash('md5').update(data).digest('hex')}  /${name}\n`
  }
  const countWrittenMb = async (work: () => Promise<unknown>): Promise<string> => {
    const read = (): number =>
      Number(/^wchar: (\d+)/m.exec(readFileSync(`/proc/${leader.pid}/io`, 'utf8'))?.[1])
    const before = read()
    await work()
    return ((read() - before) / MIB).toFixed(1)
  }
  const base = await build('base', IMAGE, BASE_BYTES)
  const [one, two] = [
    await build('one', 'base', RELEASE_BYTES),
    await build('two', 'base', RELEASE_BYTES),
  ]
  await build('gone', IMAGE, MIB)
  const brief = ['--update-monitor', '1s', '--rollback-monitor', '1s']
  await run('service', 'create', ...DETACHED, ...brief, '--name', 'app', 'one', 'sleep', '9999')
  await run('service', 'create', ...DETACHED, '--name', 'gone', 'gone', 'sleep', '9999')
  await untilBackedUp(cluster)

  const wholeMb = await countWrittenMb(() => run('backup', 'run'))
  const followingMb = await countWrittenMb(async () => {
    // Its layer stays in a part that the next backup takes over.
    await run('service', 'rm', 'gone')
    await run('service', 'update', '--image', 'two', 'app')
    await untilBackedUp(cluster)
  })
  const rows = [
    ['a backup that sends all images', wholeMb],
    ['a deployment with a new layer of 5 MB, and its backup', followingMb],
  ]
  process.stdout.write(formatTable('the MB that the leader writes', rows, [0]))

  for (const host of [leader, builder]) cluster.cutPower(host)
  const { repository, password } = parseRecoveryFile(
    readFileSync(join(folder, 'recovery'), 'utf8'),
    'recovery',
  )
  const file = join(folder, 'swarm.backup')
  for (const args of [
    ['fetch', file, '--from', repository, '--credentials-file', join(folder, 'keys')],
    ['restore', file, '--yes'],
  ]) {
    const { exitCode, stderr } = await tsswarm(fresh, ['backup', ...args], {
      TSSWARM_BACKUP_PASSWORD: password,
    })
    assert(exitCode === 0, stderr)
  }
  for (const [name, sum] of Object.entries({ two, one })) {
    if (name === 'one') await mustTsswarm(fresh, 'service', 'rollback', 'app')
    await cluster.untilRunning(fresh, 'app', 1)
    const sums = await mustTsswarm(fresh, 'task', 'exec', 'app.1', 'md5sum', '/base', `/${name}`)
    assert(sums === base + sum, 'the restored image has its files')
  }
  process.stdout.write('a new host has restored the image, and the one for a rollback\n')
}

/** Waits for a backup of the swarm that begins after this call. */
async function untilBackedUp(cluster: Cluster): Promise<void> {
  const sinceMs = Date.now()
  await waitFor('a backup of the swarm', 10 * MINUTE_MS, async () => {
    const schedule = await cluster.call(cluster.host(1), 'GET', '/tsswarm/v1/backup-schedule')
    const { StartedAt } = asJson(asJson(schedule)['Succeeded'])
    return Date.parse(String(StartedAt)) > sinceMs || undefined
  })
}
