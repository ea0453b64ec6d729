/**
 * Decides whether a swarm and its hosts are fit for an upgrade, and which node comes next. Each
 * problem names its fix. `health.ts` judges a node after its restart.
 */
import { toOwnVersion } from '../../lib/docker/engine-version.ts'
import { at, flagAt, type Json, textAt } from '../../lib/json/json.ts'
import { OLDEST_RELEASE } from '../../rules/oldest-version.ts'
import type { Machine } from '../context/store.ts'
import { findArchitecture, judgeDisks, judgeSystem, type Problem } from '../machine/checks.ts'
import type { Facts } from '../machine/facts.ts'
import { nameOfNode } from '../machine/removal-checks.ts'
import { compareNatural } from '../text/table.ts'
import { usageError } from '../usage-error.ts'
import type { Target } from './archives.ts'
import type { HostState } from './trial-script.ts'

/** The IDs of the nodes that `--skip` names. */
export type Skipping = { readonly skipped: ReadonlySet<string> }

export type Plan = Skipping & { readonly target: Target }

export type Examined = { readonly node: Json; readonly facts: Facts; readonly state: HostState }

export function versionOf(node: Json): string {
  return textAt(node, 'Description', 'Engine', 'EngineVersion')
}

/** A manager counts from the start of its promotion to the end of its demotion. */
export function isManager(node: Json): boolean {
  return textAt(node, 'Spec', 'Role') === 'manager' || at(node, 'ManagerStatus') !== undefined
}

export function isReachable(node: Json): boolean {
  return textAt(node, 'ManagerStatus', 'Reachability') === 'reachable'
}

/** Returns the IDs of the nodes with these host names or IDs. Throws for an unknown one. */
export function findSkipped(refs: readonly string[], nodes: readonly Json[]): ReadonlySet<string> {
  const ids = refs.flatMap((ref) => {
    const named = nodes.filter((node) => [textAt(node, 'ID'), nameOfNode(node)].includes(ref))
    if (named.length > 0) return named.map((node) => textAt(node, 'ID'))
    throw usageError(`--skip ${ref}: the swarm has no such node. 'tsswarm node ls' lists them`)
  })
  return new Set(ids)
}

export function listIncluded(nodes: readonly Json[], { skipped }: Skipping): readonly Json[] {
  return nodes.filter((node) => !skipped.has(textAt(node, 'ID')))
}

/** Returns the nodes that lack the version, in the order of their upgrade. */
export function listPending(nodes: readonly Json[], plan: Plan): readonly Json[] {
  return sortForRestart(
    listIncluded(nodes, plan).filter((node) => versionOf(node) !== plan.target.version),
  )
}

/** Workers come first, because a broken version does the least harm there. The leader comes last. */
export function sortForRestart(nodes: readonly Json[]): readonly Json[] {
  const rankOf = (node: Json): number =>
    Number(isManager(node)) + Number(flagAt(node, 'ManagerStatus', 'Leader'))
  return nodes.toSorted(
    (a, b) => rankOf(a) - rankOf(b) || compareNatural(nameOfNode(a), nameOfNode(b)),
  )
}

/** Returns the nodes that are down, or whose SSH address is unknown. No wait cures these. */
export function judgeAccess(
  nodes: readonly Json[],
  machines: readonly Machine[],
  plan: Skipping,
): readonly Problem[] {
  return listIncluded(nodes, plan).flatMap((node) => {
    if (textAt(node, 'Status', 'State') === 'down')
      return problemOf(node, 'it is down', 'start or remove it')
    if (machines.some(({ nodeId }) => nodeId === textAt(node, 'ID'))) return []
    const save = "save it with 'tsswarm machine add USER@HOST'"
    return problemOf(node, 'its SSH address is unknown', save)
  })
}

/** Returns why no node may be upgraded now. */
export function judgeSwarm(nodes: readonly Json[], plan: Plan): readonly Problem[] {
  return judgeRestart(nodes, plan, listPending(nodes, plan))
}

/** Returns why none of the pending nodes may be restarted now. */
export function judgeRestart(
  nodes: readonly Json[],
  plan: Skipping,
  pending: readonly Json[],
): readonly Problem[] {
  const problems = listIncluded(nodes, plan).flatMap((node) => {
    const state = textAt(node, 'Status', 'State')
    const repair = "repair it with the help of 'tsswarm doctor'"
    if (state !== 'ready') return problemOf(node, `it is ${state}`, repair)
    if (!isManager(node) || isReachable(node)) return []
    return problemOf(node, 'it is an unreachable manager', repair)
  })
  const managers = nodes.filter(isManager)
  const lost = managers.filter((node) => !isReachable(node))
  const next = pending.find((node) => isManager(node) && isReachable(node))
  // One or two managers never keep their quorum during a restart. They regain it with the daemon.
  if (next === undefined || lost.length === 0 || lost.length + 1 < managers.length / 2)
    return problems
  const cause = `the ${managers.length} managers would lose their quorum while it restarts`
  const fix = `first repair or demote ${lost.map(nameOfNode).join(', ')}`
  return [...problems, { host: nameOfNode(next), cause, fix }]
}

/** Returns what keeps the release from the hosts, which the logins have reached for these nodes. */
export function judgeHosts(hosts: readonly Examined[], { target }: Plan): readonly Problem[] {
  const name = `tsswarm ${toOwnVersion(target.version)}`
  if (target.clusterVersion < OLDEST_RELEASE.clusterVersion)
    return [
      {
        host: name,
        cause: `it is older than ${OLDEST_RELEASE.name}`,
        fix: 'choose a newer release',
      },
    ]
  const problems = hosts.flatMap((host) => [...judgeHost(host, target)])
  const managers = hosts.filter(({ node }) => isManager(node))
  // The store has the format of the oldest manager. A manager that is left out can only be older.
  const isTooOld = managers.every(({ state }) => state.clusterVersion > target.clusterVersion)
  if (managers.length === 0 || !isTooOld) return problems
  const cause = 'it is older than all managers, and cannot read their store'
  const fix = 'choose a newer release, or restore a backup that the older one has made'
  return [...problems, { host: name, cause, fix }]
}

function* judgeHost({ node, facts, state }: Examined, target: Target): Generator<Problem> {
  if (textAt(facts.info, 'Swarm', 'NodeID') !== textAt(node, 'ID')) {
    const cause = `its SSH address leads to the host ${facts.hostname}, where this node does not answer`
    yield problemOf(node, cause, "save the right address with 'tsswarm machine add USER@HOST'")
    return
  }
  if (versionOf(node) === target.version) return
  if (state.clusterVersion === 0) {
    const cause = 'its daemon is not a release in /opt/tsswarm that the unit tsswarm runs'
    yield problemOf(node, cause, 'upgrade it by hand')
    return
  }
  const host = nameOfNode(node)
  if (state.clusterVersion < OLDEST_RELEASE.clusterVersion) {
    const cause = `it runs a release before ${OLDEST_RELEASE.name}, which cannot work beside this one`
    const fix = `first install tsswarm ${OLDEST_RELEASE.name} on this computer, and run its 'tsswarm upgrade'`
    yield { host, cause, fix }
    return
  }
  for (const finding of [...judgeSystem(facts), ...judgeDisks(facts)]) yield { host, ...finding }
  const architecture = findArchitecture(facts)
  if (architecture !== undefined && !target.paths.has(architecture))
    yield problemOf(node, `it needs a release for ${architecture}`, 'add that archive')
}

function problemOf(node: Json, cause: string, fix: string): Problem {
  const host = nameOfNode(node)
  return { host, cause, fix: `${fix}, or leave it out with --skip ${host}` }
}
