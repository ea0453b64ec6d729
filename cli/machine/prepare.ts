/**
 * Takes the hosts of `machine add` up to the point where their daemons run: it uploads the release,
 * tests the ports with the release's Node.js, and only then installs it.
 */
import { hash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { defined } from '../../lib/assert.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { type Json, numberAt, textAt } from '../../lib/json/json.ts'
import type { World } from '../command.ts'
import { type Architecture, type ArchiveOptions, buildArchive } from '../release/archive.ts'
import { FIND_INSTALLED_NODE } from '../ssh/script.ts'
import {
  type Candidate,
  chooseAddress,
  findArchitecture,
  findOwnNode,
  formatProblems,
  listMemoryWarnings,
  type Problem,
} from './checks.ts'
import { readFacts } from './facts.ts'
import { forecastGaps } from './forecast.ts'
import type { Login } from './login.ts'
import { judgePaths, listPaths, listPorts, type Peer } from './port-checks.ts'
import { findBlockedPaths, type Prober } from './port-probe.ts'
import type { Progress } from './progress.ts'
import { FIND_UPLOADED_NODE, install, type Release, removeUpload, upload } from './release.ts'

export type Host = Candidate & { readonly login: Login }
export type NewHost = Host & {
  readonly ip: string
  /** The address to try if the other nodes cannot reach `ip`. */
  readonly outerIp: string | undefined
}

export type Preparation = {
  readonly world: World
  readonly progress: Progress
  /** The archives of `--archive`. Without any, the releases are built. */
  readonly given: ReadonlyMap<Architecture, Release>
  /** The value of `--advertise-addr`. */
  readonly network: string | undefined
  /** Returns whether the swarm encrypts its networks if the hosts have these addresses. */
  readonly encrypts: (hosts: readonly NewHost[]) => boolean
  /** The swarm that exists already: its part of `/info`, its nodes, and the login to one manager. */
  readonly swarm: Json
  readonly nodes: readonly Json[]
  readonly manager: Login | undefined
}

export async function examine(login: Login, world: World, progress: Progress): Promise<Host> {
  const facts = await progress.during(login.name, 'checking', () => readFacts(login, world))
  const calledIp = await login.findCalledIp()
  return { name: login.name, login, facts, serverIp: login.user.serverIp, calledIp }
}

function withAddresses(host: Host, network: string | undefined): NewHost {
  const ip = defined(chooseAddress(host, network), 'it was checked')
  const outerIp = network === undefined && host.calledIp !== ip ? host.calledIp : undefined
  return { ...host, ip, outerIp }
}

/** Returns the hosts that are no nodes yet, with the addresses at which they reach each other. */
export async function prepareHosts(
  all: readonly Host[],
  job: Preparation,
): Promise<readonly NewHost[]> {
  const { progress, nodes, network } = job
  const hosts = all
    .filter(({ facts }) => findOwnNode(facts, nodes) === undefined)
    .map((host) => withAddresses(host, network))
  for (const { name, facts } of hosts)
    for (const gap of [...forecastGaps(facts), ...listMemoryWarnings(facts)])
      progress.say(name, gap)
  const releases = await findReleases(hosts, job)
  const lacking = [...releases].filter(
    ([{ facts }, { version }]) => textAt(facts.info, 'ServerVersion') !== version,
  )
  const uploaded = lacking.map(([host]) => host)
  try {
    await forAll(lacking, ([{ name, login }, release]) =>
      progress.during(name, 'uploading the release', (tell) => upload(login, release, tell)),
    )
    const reached = await chooseAddresses(hosts, uploaded, job)
    await forAll(uploaded, async ({ name, login }) => {
      for (const note of await progress.during(name, 'installing', () => install(login)))
        progress.say(name, note)
    })
    return reached
  } finally {
    await Promise.allSettled(uploaded.map(({ login }) => removeUpload(login)))
  }
}

async function findReleases(
  hosts: readonly NewHost[],
  { world, progress, given }: Preparation,
): Promise<ReadonlyMap<NewHost, Release>> {
  const releases = new Map<NewHost, Release>()
  const known = new Map(given)
  for (const host of hosts) {
    const architecture = defined(findArchitecture(host.facts), 'the processor has been checked')
    if (given.size > 0 && !given.has(architecture))
      refuse([
        {
          host: host.name,
          cause: `it needs a release for ${architecture}`,
          fix: 'add one with another --archive, or leave the flag out to build it',
        },
      ])
    const onProgress = (text: string): void => progress.say('release', text)
    const release =
      known.get(architecture) ?? (await buildRelease(architecture, { env: world.env, onProgress }))
    known.set(architecture, release)
    releases.set(host, release)
  }
  return releases
}

async function buildRelease(architecture: Architecture, options: ArchiveOptions): Promise<Release> {
  const { path, version } = await buildArchive(architecture, options)
  return { path, version, sha256: hash('sha256', await readFile(path)) }
}

/** Hosts behind NAT use their own addresses if they share a network, and else their outer ones. */
async function chooseAddresses(
  hosts: readonly NewHost[],
  uploaded: readonly NewHost[],
  job: Preparation,
): Promise<readonly NewHost[]> {
  const hasOuter = hosts.some(({ outerIp }) => outerIp !== undefined)
  const taken = [
    ...hosts.map(({ ip }) => ip),
    ...job.nodes.map((node) => textAt(node, 'Status', 'Addr')),
  ]
  // Two clouds can give out the same private address, and a host would then reach itself.
  const isShared = hosts.some(({ ip }) => taken.indexOf(ip) !== taken.lastIndexOf(ip))
  const inner = hasOuter && isShared ? undefined : await checkPorts(hosts, uploaded, job)
  if (inner?.length === 0) return hosts
  const outer = hosts.map((host) => ({ ...host, ip: host.outerIp ?? host.ip }))
  const problems = hasOuter ? await checkPorts(outer, uploaded, job) : undefined
  if (problems?.length !== 0) refuse([...(inner ?? []), ...(problems ?? [])])
  return outer
}

async function checkPorts(
  hosts: readonly NewHost[],
  uploaded: readonly NewHost[],
  { progress, encrypts, swarm, nodes, manager }: Preparation,
): Promise<readonly Problem[]> {
  const probers: Prober[] = hosts.map((host) => ({
    peer: {
      name: host.name,
      ip: host.ip,
      isNew: true,
      canSend: true,
      firewall: host.facts.firewall,
      usedPorts: host.facts.usedPorts,
    },
    login: host.login,
    findNode: uploaded.some(({ login }) => login === host.login)
      ? FIND_UPLOADED_NODE
      : FIND_INSTALLED_NODE,
  }))
  const peers = probers.map(({ peer }) => peer)
  for (const node of nodes) {
    if (textAt(node, 'ManagerStatus', 'Reachability') !== 'reachable') continue
    const [, ip] = /^([\d.]+):2377$/.exec(textAt(node, 'ManagerStatus', 'Addr')) ?? []
    // The probe does not know the ports of a manager with its own settings.
    if (ip === undefined) continue
    const canSend = manager !== undefined && textAt(node, 'ID') === textAt(swarm, 'NodeID')
    const name = textAt(node, 'Description', 'Hostname')
    const peer: Peer = { name, ip, isNew: false, canSend, firewall: '' }
    peers.push(peer)
    if (canSend) probers.push({ peer, login: manager, findNode: FIND_INSTALLED_NODE })
  }
  const paths = listPaths(
    peers,
    listPorts(numberAt(swarm, 'Cluster', 'DataPathPort'), encrypts(hosts)),
  )
  if (paths.length === 0) return []
  for (const { name, ip } of hosts) progress.say(name, `testing the ports at ${ip}`)
  return judgePaths(await findBlockedPaths(probers, paths))
}

/** Throws if checks have failed. */
export function refuse(problems: readonly Problem[]): void {
  if (problems.length === 0) return
  const end = 'Nothing was installed. After the fixes, run the same command again.'
  throw new SwarmError('failed-precondition', `${formatProblems(problems)}\n${end}`)
}

/** Works on all items at once. It lets all of them end, and then throws one error for all failures. */
export async function forAll<T, R>(
  items: readonly T[],
  work: (item: T) => Promise<R>,
): Promise<readonly R[]> {
  const results = await Promise.allSettled(items.map(work))
  const failures = results.flatMap((each) => (each.status === 'rejected' ? [each.reason] : []))
  if (failures.length > 0) throw new Error(failures.map(messageOf).join('\n'))
  return results.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []))
}
