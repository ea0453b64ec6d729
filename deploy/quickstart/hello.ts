/**
 * Creates and checks the quickstart's service, which has three replicas. As root on Linux, each
 * replica is a small web server, normally on port 8080 of its own simulated host, and the
 * service has a route. Otherwise, each replica is a plain process that writes a greeting to its log.
 */
import { type Host, IMAGE, mustTsswarm, PORT, type State, tsswarm, waitFor } from './cluster.ts'
import { ROUTE_HOST } from './https.ts'

export const REPLICAS = 3
const CONVERGE_TIMEOUT_MS = 60_000

export type TaskRow = {
  readonly ID: string
  readonly Name: string
  readonly Node: string
  readonly DesiredState: string
  readonly CurrentState: string
  readonly Error: string
  readonly Ports: string
}

export async function createHello(state: State): Promise<void> {
  const [first] = state.hosts
  if (first === undefined) return
  const create = ['service', 'create', '--name', 'hello', '--replicas', String(REPLICAS), '-q']
  if (state.kind === 'containers') {
    // Two replicas on one host cannot both publish port 8080: one would stay pending forever. Use
    // port 8080 only if each replica can have its own host. Otherwise, each replica publishes any
    // free port.
    const published = state.hosts.length >= REPLICAS ? `,published=${PORT}` : ''
    const publish = ['--publish', `mode=host,target=80${published}`]
    const route = ['--route', `${ROUTE_HOST}:80`]
    await mustTsswarm(first, ...create, ...publish, ...route, '--update-monitor', '1s', IMAGE)
  } else {
    const script = 'echo "hello from $(hostname), process $$"; exec sleep 1000000'
    await mustTsswarm(first, ...create, '--update-monitor', '1s', 'hello', 'sh', '-c', script)
  }
}

/** Returns the service's tasks that should be running, as `service ps` prints them. */
export async function listTasks(host: Host): Promise<readonly TaskRow[]> {
  const { exitCode, stdout } = await tsswarm(host, [
    ...['service', 'ps', 'hello', '--no-trunc', '--format', 'json'],
    ...['--filter', 'desired-state=running'],
  ])
  if (exitCode !== 0) return []
  return stdout
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line))
}

/**
 * Returns one greeting from each replica. If the replicas run in containers, the greeting is the
 * replica's HTTP response. If they run as plain processes, the greeting is a line from the
 * replica's log.
 */
export async function listGreetings(state: State): Promise<readonly string[]> {
  const [first] = state.hosts
  if (first === undefined) return []
  const tasks = await waitFor(`${REPLICAS} running replicas`, CONVERGE_TIMEOUT_MS, async () => {
    const running = (await listTasks(first)).filter(isRunningTask)
    return running.length === REPLICAS ? running : undefined
  })
  return waitFor('an answer from each replica', CONVERGE_TIMEOUT_MS, async () => {
    const answers = await (state.kind === 'containers'
      ? Promise.all(tasks.map((task) => fetchGreeting(state, task)))
      : readLogs(first, tasks))
    const given = answers.filter((answer) => answer !== undefined)
    return given.length === REPLICAS ? given : undefined
  })
}

export function isRunningTask(task: TaskRow): boolean {
  return task.CurrentState.startsWith('Running')
}

async function fetchGreeting(state: State, task: TaskRow): Promise<string | undefined> {
  const host = state.hosts.find(({ name }) => name === task.Node)
  const port = /^\*:(\d+)->/.exec(task.Ports)?.[1]
  if (host === undefined || port === undefined) return undefined
  const url = `http://${host.address}:${port}/`
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(1_000) })
    return `${url} answers: ${(await response.text()).trim()}`
  } catch {
    return undefined
  }
}

async function readLogs(
  first: Host,
  tasks: readonly TaskRow[],
): Promise<readonly (string | undefined)[]> {
  const { stdout } = await tsswarm(first, ['service', 'logs', 'hello'])
  const lines = stdout.split('\n')
  // The log may also contain lines from replaced tasks, so match lines to tasks by task ID.
  return tasks.map(({ ID }) =>
    lines.find((line) => line.includes(ID.slice(0, 12)) && line.includes('hello from')),
  )
}
