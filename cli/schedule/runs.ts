/** Lists the runs of a scheduled job, begins one and waits for it, and finds the tasks of a run. */
import { formatMilliseconds } from '../../lib/amount.ts'
import { isCode, SwarmError } from '../../lib/errors.ts'
import { listAt, textAt } from '../../lib/json/json.ts'
import type { RunJson } from '../../rules/api/services.ts'
import { type Client, encodeFilters } from '../client.ts'
import type { Invocation, World } from '../command.ts'
import { untilInterrupted } from '../interrupt.ts'
import { newDisplay, UNAVAILABLE_MAX_MS } from '../service/wait.ts'
import { describeWaits } from '../service/waits.ts'
import { readLastLines } from '../stack/last-lines.ts'
import { printListing } from '../text/list.ts'
import { usageError } from '../usage-error.ts'
import { describeRun, formatSecond } from './status.ts'

const POLL_INTERVAL_MS = 500

type Wait = {
  readonly world: World
  readonly client: Client
  readonly id: string
  readonly number: number
}

export async function printRuns({
  args: [ref = ''],
  flags,
  world,
  client,
}: Invocation): Promise<void> {
  const runs = await client.ask('GET /services/:id/runs', { id: ref })
  printListing(world, flags, {
    rows: runs.map((run) => ({
      Run: String(run.Run ?? '-'),
      Scheduled: describeCause(run),
      Duration: describeDuration(run, world.nowMs()),
      Result: run.Result,
      Reason: run.Reason ?? '',
    })),
    columns: [
      { cell: '{{.Run}}', weight: 6 },
      { cell: '{{.Scheduled}}', weight: 4, widthMin: 20 },
      { cell: '{{.Duration}}', weight: 1 },
      { cell: '{{.Result}}', weight: 5 },
      { cell: '{{.Reason}}', weight: 3, widthMin: 16 },
    ],
    objects: runs,
  })
}

/** Begins a run and waits for its end. Throws `failed-precondition` unless the run succeeds. */
export async function runNow({
  args: [ref = ''],
  flags,
  world,
  client,
}: Invocation): Promise<void> {
  const service = await client.get(`/services/${encodeURIComponent(ref)}`)
  const [id, name] = [textAt(service, 'ID'), textAt(service, 'Spec', 'Name')]
  const number = (await client.ask('POST /services/:id/runs', { id })).Run
  const isJson = flags.has('json')
  world.print(
    isJson ? JSON.stringify({ ID: id, Run: number }) : `run ${number} of ${name} has begun`,
  )
  if (flags.has('detach')) return
  const show = isJson || flags.has('quiet') ? () => undefined : newDisplay(world)
  let ended: RunJson | undefined
  await untilInterrupted(world, async (signal) => {
    ended = await waitForRun(
      { world, client, id, number },
      (line) => show(new Map([['run', line]])),
      signal,
    )
  })
  if (ended === undefined) world.warn(`The run goes on. See 'tsswarm service runs ${name}'.`)
  else if (ended.Result === 'succeeded') show(new Map([['run', `run ${describeRun(ended)}`]]))
  else {
    const written = await readLastLines(client, id, ended.Tasks)
    const message = `run ${describeRun(ended)}. Logs: tsswarm service logs --run ${number} ${name}`
    const lines = [message, ...written.map((line) => `  ${name} | ${line}`)]
    throw new SwarmError('failed-precondition', lines.join('\n'))
  }
}

/** Returns the IDs of a run's tasks. `asked` is the run's number, or `last`. */
export async function findRunTasks(
  client: Client,
  ref: string,
  asked: string,
): Promise<readonly string[]> {
  if (!/^(?:last|\d+)$/.test(asked))
    throw usageError(`invalid argument "${asked}" for "--run": use the number of a run, or last`)
  const run = (await client.ask('GET /services/:id/runs', { id: ref })).find(
    (each) => each.Run !== undefined && (asked === 'last' || each.Run === Number(asked)),
  )
  const hint = `see 'tsswarm service runs ${ref}'`
  if (run === undefined)
    throw new SwarmError('not-found', `the history of ${ref} has no such run: ${hint}`)
  const tasks = run.Tasks
  if (tasks.length > 0) return tasks
  const why =
    run.Result === 'running' ? 'it has no task yet' : 'only the latest runs keep their tasks'
  throw new SwarmError(
    'not-found',
    `run ${run.Run ?? 0} of ${ref} has no logs, because ${why}: ${hint}`,
  )
}

/** Returns the run once it has ended, or undefined if the signal was aborted. */
async function waitForRun(
  wait: Wait,
  show: (line: string) => void,
  signal: AbortSignal,
): Promise<RunJson | undefined> {
  const { world, client, id, number } = wait
  for (let seenMs = world.nowMs(); !signal.aborted; await world.sleep(POLL_INTERVAL_MS, signal))
    try {
      const run = (await client.ask('GET /services/:id/runs', { id })).find(
        (each) => each.Run === number,
      )
      if (run === undefined) throw new SwarmError('not-found', `run ${number} has left the history`)
      if (run.Result !== 'running') return run
      show(`run ${number}: ${await describeTasks(wait, run.Tasks)}`)
      seenMs = world.nowMs()
    } catch (error) {
      if (!isCode(error, 'unavailable') || world.nowMs() - seenMs > UNAVAILABLE_MAX_MS) throw error
    }
  return undefined
}

/** Returns a text such as `2 running, 1 pending (no suitable node)`. */
async function describeTasks({ client, id }: Wait, taskIds: readonly string[]): Promise<string> {
  const [service, all] = await Promise.all([
    client.get(`/services/${id}`),
    client.get('/tasks', { filters: encodeFilters({ service: [id] }) }),
  ])
  const tasks = listAt(all).filter((task) => taskIds.includes(textAt(task, 'ID')))
  const counts = [...Map.groupBy(tasks, (task) => textAt(task, 'Status', 'State'))].map(
    ([state, group]) => `${group.length} ${state}`,
  )
  const cause =
    describeWaits(service) || tasks.map((task) => textAt(task, 'Status', 'Err')).findLast(Boolean)
  return `${counts.sort().join(', ') || 'waits to start'}${cause ? ` (${cause})` : ''}`
}

function describeCause(run: RunJson): string {
  const [first, last] = [
    formatSecond(run.ScheduledAt ?? ''),
    formatSecond(run.LastScheduledAt ?? ''),
  ]
  if (first === '') return `${formatSecond(run.StartedAt ?? '')} by ${run.Author ?? ''}`
  return last === '' || last === first ? first : `${first} to ${last}`
}

function describeDuration(run: RunJson, nowMs: number): string {
  if (run.StartedAt === undefined) return ''
  const ms = (Date.parse(run.EndedAt ?? '') || nowMs) - Date.parse(run.StartedAt)
  return formatMilliseconds(Math.max(1, Math.round(ms / 1_000)) * 1_000)
}
