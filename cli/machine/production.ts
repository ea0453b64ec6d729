/** Checks the settings of `machine add` for mirrors and backups, before it changes a swarm. */
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { listAt } from '../../lib/json/json.ts'
import { type Backups, checkFile, probe } from '../backup/production.ts'
import { getSwarmId } from '../backup/recovery-file.ts'
import type { Login } from './login.ts'
import { forAll } from './prepare.ts'
import type { Progress } from './progress.ts'
import { callDaemon, newAsker } from './remote-daemon.ts'

/** Throws if the settings cannot be applied to the swarm that exists already. */
export async function checkSwarm({ wish, keys }: Backups, manager: Login): Promise<void> {
  const client = newAsker(manager)
  const { Enabled, BackupTo } = await client.ask('GET /production', {})
  if (keys !== '' && wish.backupTo === undefined && !BackupTo)
    throw new SwarmError('invalid-argument', '--credentials-file needs --backup-to')
  const place = wish.backupTo?.replace(/(?<!\/)\/+$/, '') ?? BackupTo
  const isSame = (wish.isOn ?? Enabled) === Enabled && place === BackupTo
  // The settings can stop running tasks, which needs the user's consent to a plan.
  if (!isSame && listAt(await callDaemon(manager, 'GET', '/services')).length > 0)
    throw new SwarmError(
      'failed-precondition',
      "the swarm has services already, and nothing was changed. Add the hosts without --production and --backup-to. Then give these flags to 'tsswarm swarm update', which first shows what it does to the services",
    )
  const { Settings } = await client.ask('GET /backup-schedule', {})
  checkFile(wish, getSwarmId(await callDaemon(manager, 'GET', '/info')), Settings !== undefined)
}

export async function probeHosts(
  { wish, keys }: Backups,
  logins: readonly Login[],
  progress: Progress,
): Promise<void> {
  const { backupTo } = wish
  if (backupTo === undefined) return
  const test = (login: Login): Promise<void> =>
    progress.during(login.name, 'testing the repository', () =>
      probe(newAsker(login), backupTo, keys),
    )
  try {
    // The first test creates a repository, which two hosts must not do at once.
    await forAll(logins.slice(0, 1), test)
    await forAll(logins.slice(1), test)
  } catch (error) {
    const end = 'No swarm was created or changed. After the fix, run the same command again.'
    throw new SwarmError('failed-precondition', `${messageOf(error)}\n${end}`)
  }
}
