/**
 * `./quickstart` creates hosts and forms a cluster with `init` and `join`, as a user would. It then
 * creates a service, shows the service, and leaves the cluster running. The subcommands show the
 * cluster, stop and start daemons, simulate a power failure, and remove everything. `--check` does
 * all of this and verifies the results.
 */
import { parseArgs } from 'node:util'
import { messageOf } from '../../lib/errors.ts'
import { checkCluster } from './check.ts'
import {
  cutPower,
  findState,
  type Host,
  isRunning,
  mustTsswarm,
  newState,
  QUICKSTART,
  removeAll,
  type State,
  startDaemon,
  stopDaemon,
  usesContainers,
} from './cluster.ts'
import { createHello, listGreetings } from './hello.ts'
import { makeHosts } from './hosts.ts'
import { fetchRoute, formatCurl, ROUTE_HOST } from './https.ts'

const HELP = `Usage: ./quickstart [--hosts N] [--managers M]   form a cluster and run a service on it
       ./quickstart status [--json]              show the hosts and their daemons
       ./quickstart stop|start HOST              kill a daemon (its containers continue), or start it
       ./quickstart kill HOST                    cut a host's power: daemon, containerd, containers
       ./quickstart down                         remove everything except installed packages
       ./quickstart --check                      test all of this on a new cluster, then remove it

As root on Linux, hosts are network namespaces with containerd. Otherwise they are processes on loopback.
`

async function main(): Promise<void> {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      hosts: { type: 'string', default: '3' },
      managers: { type: 'string' },
      json: { type: 'boolean', default: false },
      check: { type: 'boolean', default: false },
      help: { type: 'boolean', short: 'h', default: false },
    },
  })
  if (values.help) {
    process.stdout.write(HELP)
    return
  }
  const [command = values.check ? 'check' : 'up', name] = positionals
  const hosts = countOf('hosts', values.hosts)
  const managers = countOf('managers', values.managers ?? String(Math.min(hosts, 3)))
  switch (command) {
    case 'up':
      await up(hosts, managers)
      break
    case 'status':
      showStatus(values.json)
      break
    case 'start':
      await withHost(name, start)
      break
    case 'stop':
      await withHost(name, stopDaemon)
      break
    case 'kill':
      await withHost(name, cutPower)
      break
    case 'down':
      removeAll(QUICKSTART)
      say('removed the cluster')
      break
    case 'check':
      await check(hosts, managers)
      break
    default:
      process.stderr.write(`quickstart: unknown command "${command}"\n${HELP}`)
      process.exitCode = 125
  }
}

async function up(hosts: number, managers: number): Promise<State> {
  if (managers < 1 || managers > hosts)
    throw new Error(`--managers must be from 1 to ${hosts}, the number of hosts, not ${managers}`)
  const known = findState(QUICKSTART)
  if (known?.hosts.some(isRunning))
    throw new Error(
      'a cluster is already running: show it with ./quickstart status, or remove it with ./quickstart down',
    )
  if (known !== undefined) removeAll(QUICKSTART)
  if (!usesContainers)
    say('Without root on Linux, the hosts are processes on loopback, without images and isolation.')
  const state = newState(QUICKSTART, { hosts, managers })
  step(`created ${hosts} hosts in ${QUICKSTART.folder}`)
  await Promise.all(state.hosts.map((host) => startDaemon(state, host)))
  step('started a daemon on each host')
  const first = await formCluster(state)
  step(`formed a cluster of ${managers} managers and ${hosts - managers} workers`)
  await createHello(state)
  step('created service hello with three replicas')
  say('')
  await show(first, 'node', 'ls')
  await show(first, 'service', 'ps', 'hello')
  for (const answer of await listGreetings(state)) say(answer)
  say('')
  say(`Continue with: export TSSWARM_HOST=unix://${first.socket}; cli/tsswarm service ls`)
  say('Remove it with: ./quickstart down')
  say('')
  if (usesContainers) {
    say(`https://${ROUTE_HOST}/ answers: ${await fetchRoute(state, first)}`)
    say(`Try it with: ${formatCurl(state, first)}`)
  } else say('There is no HTTPS address, because routes need containers, which need root on Linux.')
  return state
}

function start(state: State, host: Host): Promise<void> {
  // A reboot of this machine removes the namespaces.
  if (state.kind === 'containers') makeHosts(state.place.net, [host])
  return startDaemon(state, host)
}

async function formCluster(state: State): Promise<Host> {
  const [first, ...others] = state.hosts
  if (first === undefined) throw new Error('a cluster needs a host')
  await mustTsswarm(first, 'init')
  const tokens = {
    manager: (await mustTsswarm(first, 'join-token', '-q', 'manager')).trim(),
    worker: (await mustTsswarm(first, 'join-token', '-q', 'worker')).trim(),
  }
  const at = first.flags[first.flags.indexOf('--advertise-addr') + 1] ?? ''
  for (const [index, host] of others.entries()) {
    const role = index + 1 < state.managers ? 'manager' : 'worker'
    await mustTsswarm(host, 'join', '--token', tokens[role], at)
  }
  return first
}

async function check(hosts: number, managers: number): Promise<void> {
  if (findState(QUICKSTART) !== undefined) say('removing the existing cluster')
  removeAll(QUICKSTART)
  try {
    await checkCluster(await up(hosts, managers), step)
    step('all checks passed')
  } finally {
    removeAll(QUICKSTART)
  }
}

function showStatus(isJson: boolean): void {
  const hosts = (findState(QUICKSTART)?.hosts ?? []).map((host) => ({
    name: host.name,
    address: host.address,
    netns: host.netns,
    pid: isRunning(host) ? host.pid : 0,
    socket: host.socket,
    state: isRunning(host) ? 'running' : 'stopped',
  }))
  if (isJson) {
    process.stdout.write(`${JSON.stringify({ hosts })}\n`)
    return
  }
  if (hosts.length === 0) say('no cluster: create one with ./quickstart')
  for (const host of hosts)
    say(
      `${host.name.padEnd(5)} ${host.state.padEnd(8)} ${host.address.padEnd(15)} pid ${String(host.pid).padEnd(7)} ${host.socket}`,
    )
}

async function show(host: Host, ...args: readonly string[]): Promise<void> {
  say(`$ tsswarm ${args.join(' ')}`)
  say(await mustTsswarm(host, ...args))
}

function getState(): State {
  const state = findState(QUICKSTART)
  if (state === undefined) throw new Error('there is no cluster: create one with ./quickstart')
  return state
}

/** Calls `act` with the named host, and saves any changes that `act` makes to the host's record. */
async function withHost(
  name: string | undefined,
  act: (state: State, host: Host) => Promise<void> | void,
): Promise<void> {
  const state = getState()
  const { hosts } = state
  const host = hosts.find((known) => known.name === name)
  if (host === undefined)
    throw new Error(
      `there is no host "${name ?? ''}": use one of ${hosts.map((known) => known.name).join(', ')}`,
    )
  await act(state, host)
}

function countOf(name: string, text: string): number {
  const count = Number(text)
  if (!Number.isSafeInteger(count) || count < 1 || count > 50)
    throw new Error(`--${name} must be a number from 1 to 50, not "${text}"`)
  return count
}

const startedMs = performance.now()

function step(text: string): void {
  say(`✓ ${text} (${((performance.now() - startedMs) / 1000).toFixed(1)} s)`)
}

function say(text: string): void {
  process.stdout.write(`${text}\n`)
}

main().catch((error: unknown) => {
  process.stderr.write(`quickstart: ${messageOf(error)}\n`)
  process.exitCode = 1
})
