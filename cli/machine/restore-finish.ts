/**
 * The steps of `machine restore` after all hosts have joined: it removes the lost nodes, waits for
 * the data and the services, resumes what the restore has paused, and says what is left to do.
 */

import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { findLosses } from '../../lib/docker/refusals.ts'
import { isCode, messageOf } from '../../lib/errors.ts'
import { type Json, listAt, objectAt, textAt } from '../../lib/json/json.ts'
import type { StoredRestorePlanJson } from '../../rules/api/backups.ts'
import { extensionsOf } from '../../rules/docker/extensions.ts'
import { OLD_KEYS } from '../backup/paused-tokens.ts'
import { backUp } from '../backup/production.ts'
import { type Ending, judgeRestoredData } from '../backup/restored-data.ts'
import { retryOnConflict } from '../client.ts'
import type { World } from '../command.ts'
import { describeSuccess } from '../volume/phrases.ts'
import type { Login } from './login.ts'
import type { Host } from './prepare.ts'
import type { Progress } from './progress.ts'
import { callDaemon, deleteNode, listNodes, newAsker, updateNode } from './remote-daemon.ts'
import { nameOfNode } from './removal-checks.ts'
import {
  listMissingCopies,
  listMissingVolumes,
  newServiceWatch,
  type Pending,
  SERVICE_PATIENCE_MS,
  waitFor,
} from './restore-wait.ts'

type Session = {
  readonly world: World
  readonly progress: Progress
  readonly manager: Login
  readonly hosts: readonly Pick<Host, 'calledIp' | 'serverIp'>[]
}

type Restore = {
  readonly plan: StoredRestorePlanJson
  /** The IDs of the lost nodes. */
  readonly oldIds: readonly string[]
  readonly isDrill: boolean
}

export async function finishRestore(session: Session, restore: Restore): Promise<Ending> {
  const { world, progress, manager, hosts } = session
  const client = newAsker(manager)
  const { stacks, previews, serviceIds } = await findPreviews(manager)
  // Previews have no backups, so nothing waits for them.
  const listVolumes = async () =>
    (await client.ask('GET /volumes', {})).filter(
      ({ Users, Settings }) =>
        Settings.Backup ||
        !Users.every(({ ServiceID }) => serviceIds.has(ServiceID)) ||
        Users.length === 0,
    )
  const listLasting = async () =>
    (await listServices(manager)).filter((service) => !serviceIds.has(textAt(service, 'ID')))
  await removeLostNodes(session, restore.oldIds)
  const lost = await waitFor(session, {
    what: 'the volumes',
    look: async () => listMissingVolumes(await listVolumes()),
  })
  for (const { Name, Outcomes } of await listVolumes()) {
    const restored = Outcomes.findLast(({ Kind, Error: error }) => Kind === 'restore' && !error)
    if (restored !== undefined) progress.say('swarm', `volume ${Name} ${describeSuccess(restored)}`)
  }
  await awaitVerifications(session, stacks)
  const routedIds = (await client.ask('GET /routes', {})).Routes.map(({ ServiceID }) => ServiceID)
  const watch = newServiceWatch(world, routedIds)
  const stopped = await waitFor(session, {
    what: 'the services',
    look: async () => watch(await listLasting(), await listVolumes()),
    patienceMs: SERVICE_PATIENCE_MS,
  })
  const single = await waitFor(session, {
    what: 'the mirrors',
    look: async () => listMissingCopies(await listVolumes()),
    ...(hosts.length === 1 && { patienceMs: 0 }),
  })
  const data = judgeRestoredData(await listVolumes())
  const notes = [
    ...data.notes,
    ...(restore.plan.Report.APITokens ?? []).map(({ Name, Text }) => `token ${Name} ${Text}`),
    ...restore.plan.Report.Warnings.map((warning) => `WARNING: ${warning}`),
    ...single.map(({ name, text }) => `WARNING: volume ${name} has only one copy (${text})`),
    ...previews.map(
      (name) =>
        `preview ${name} is held, and has no backups: deploy it again with --expires, or run 'tsswarm stack expire ${name}'`,
    ),
    ...(await listChores(session, restore.isDrill)),
  ]
  const failures = lost.map(({ name, text }) => `volume ${name} did not come back: ${text}`)
  if (lost.length > 0)
    failures.push(
      "The swarm is restored, but the services of these volumes wait: see 'tsswarm doctor'.",
    )
  failures.push(...data.failures)
  for (const { name, text } of stopped)
    failures.push(`service ${name} is not back (${text}): see 'tsswarm service ps ${name}'`)
  // The leader has probed the routes during the watch.
  for (const { Key, Title, Fix } of await client.ask('GET /problems', {}))
    if (Key.startsWith('failing-routes ')) failures.push(`${Title}: ${Fix}`)
  // The volumes that are back need their backups, even if others are missing.
  if (!restore.isDrill) failures.push(...(await resume(session)))
  return { notes, failures }
}

/**
 * A stack that has gone back to the revision of its data is verified. Its failed probes raise no
 * alarm until that has ended, so the watch must come afterwards.
 */
async function awaitVerifications(session: Session, stacks: readonly string[]): Promise<void> {
  const client = newAsker(session.manager)
  let names = stacks
  const look = async (): Promise<readonly Pending[]> => {
    const open: Pending[] = []
    for (const name of names) {
      const history = await client.ask('GET /stacks/:name/history', { name }).catch((error) => {
        if (isCode(error, 'not-found')) return []
        throw error
      })
      const { State, Reason: text = '' } = history[0]?.Verification ?? {}
      if (State === 'open') open.push({ name, text, isMoving: false })
    }
    names = open.map(({ name }) => name)
    return open
  }
  await waitFor(session, { what: 'the stacks', look, patienceMs: SERVICE_PATIENCE_MS })
}

async function findPreviews(manager: Login) {
  const all = await newAsker(manager).ask('GET /stacks', {})
  const stacks = all.filter(({ Preview }) => !Preview).map(({ Name }) => Name)
  const previews = all.filter(({ Preview }) => Preview).map(({ Name }) => Name)
  const services = (await listServices(manager)).filter((service) =>
    previews.includes(textAt(service, 'Spec', 'Labels', STACK_LABEL)),
  )
  return { stacks, previews, serviceIds: new Set(services.map((service) => textAt(service, 'ID'))) }
}

async function listServices(manager: Login): Promise<readonly Json[]> {
  return listAt(await callDaemon(manager, 'GET', '/services?status=true'))
}

/** A new host with the name of a lost node first gets its labels, because constraints need them. */
async function removeLostNodes(session: Session, oldIds: readonly string[]): Promise<void> {
  const { world, progress, manager } = session
  const nodes = await listNodes(manager)
  const lost = nodes.filter(
    (node) => oldIds.includes(textAt(node, 'ID')) && textAt(node, 'Status', 'State') === 'down',
  )
  for (const node of lost) {
    const heir = nodes.find((each) => !lost.includes(each) && nameOfNode(each) === nameOfNode(node))
    if (heir !== undefined)
      await updateNode(manager, textAt(heir, 'ID'), (spec) => ({
        ...spec,
        Labels: { ...objectAt(node, 'Spec', 'Labels'), ...objectAt(spec, 'Labels') },
      }))
    // The user has confirmed that this host is lost, and its data with it.
    await deleteNode(manager, world, textAt(node, 'ID')).catch((error: unknown) => {
      const losses = findLosses(messageOf(error))
      if (losses === undefined) throw error
      progress.say(
        'swarm',
        `the old node ${nameOfNode(node)} had the only copy of: ${losses.join(', ')}`,
      )
      return deleteNode(manager, world, textAt(node, 'ID'), losses)
    })
    progress.say('swarm', `the restored swarm has forgotten the old node ${nameOfNode(node)}`)
  }
}

/** Returns the failure of the first backup, if there is one. */
async function resume({ world, progress, manager }: Session): Promise<readonly string[]> {
  const client = newAsker(manager)
  await retryOnConflict(async () => {
    const version = (await client.ask('GET /backup-schedule', {})).Version.Index
    await client.ask('POST /backup-schedule', { version, body: { Resume: true } })
  })
  progress.say('swarm', 'resumed the backups, and the recovery file stays valid')
  // Notifications resume last, so that they do not report the paused backups as a problem.
  for (const { ID: id, Name, State } of await client.ask('GET /destinations', {})) {
    if (State !== 'paused') continue
    await client.ask('POST /destinations/:id/resume', { id })
    progress.say('swarm', `resumed the notifications to ${Name}`)
  }
  return backUp({ client, world, progress }).then(
    () => [],
    (error: unknown) => [`the swarm is restored, but has no new backup: ${messageOf(error)}`],
  )
}

async function listChores({ manager, hosts }: Session, isDrill: boolean): Promise<string[]> {
  const client = newAsker(manager)
  const key = textAt(await callDaemon(manager, 'GET', '/swarm/unlockkey'), 'UnlockKey')
  const locks = key === '' ? [] : [`after a restart, a manager needs the unlock key ${key}`]
  if (isDrill)
    return [
      ...locks,
      'this is a drill, so its backups and notifications stay paused. Change no DNS record, resume nothing, and delete its hosts afterwards',
    ]
  const jobs = (await listServices(manager))
    .filter((service) => extensionsOf<'service'>(service).ScheduleStatus?.Paused === 'restored')
    .map((service) => textAt(service, 'Spec', 'Name'))
  const floating = (await client.ask('GET /problems', {}))
    .filter(({ Key }) => Key === 'routing floating')
    .map(({ Title, Fix }) => `${Title}: ${Fix}`)
  const { Routes } = await client.ask('GET /routes', {})
  const names = [...new Set(Routes.map(({ Host }) => Host))].join(', ')
  const ips = hosts.map(({ calledIp, serverIp }) => calledIp ?? serverIp).join(', ')
  return [
    ...locks,
    ...floating,
    OLD_KEYS,
    ...(jobs.length > 0
      ? [`scheduled jobs are paused until you run 'tsswarm service resume ${jobs.join(' ')}'`]
      : []),
    `if the addresses have changed, point your DNS records${names && ` for ${names}`} to ${ips}`,
  ]
}
