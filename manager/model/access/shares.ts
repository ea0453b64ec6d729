/**
 * Divides what the whole swarm has only a limited number of. A caller with a scope may take half of
 * what all others leave, so no scope can keep another one from its first route or login.
 */

import { MIB } from '../../../lib/amount.ts'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { encodeRoute } from '../../../proto/gen/routes.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import type { Change } from '../../store/change.ts'
import { listStoredSpecs, portKey } from '../../store/claim-keys.ts'
import type { View } from '../../store/view.ts'
import { countPorts, PORTS_MAX } from '../claims/port-checks.ts'
import { isAutoAssigned } from '../networks.ts'
import { listRoutes } from '../routes/routes.ts'
import { listStackServices } from '../stacks.ts'
import { countVolumes, VOLUMES_MAX } from '../volumes/counts.ts'
import { type ApiCaller, isInScope, isScoped, newDenial } from './access.ts'
import { checkAddresses, type Limit, listAddressLimits, type Use } from './address-shares.ts'
import { listDiskLimits } from './disk-shares.ts'
import { countMostTasks } from './quota.ts'
import { listResourceLimits } from './resource-shares.ts'

export const ROUTES_MAX = 2_000
/** The size of all routes together, with their middlewares. Each router gets all of them. */
export const ROUTES_BYTES_MAX: number = 4 * MIB
export const LOGINS_MAX = 1_000
export const BRANCHES_MAX = 200
export const STACK_SETTINGS_MAX = 1_000
export const DYNAMIC_PORT_MIN = 30_000
export const DYNAMIC_PORT_MAX = 32_767

/**
 * The managers keep all objects in memory. Only callers with a scope are held to these amounts, so a
 * larger swarm can still be run.
 */
const STORED_MAX = { services: 20_000, tasks: 1_000_000, volumes: 20_000, fileBytes: 512 * MIB }
/** What an object takes beside its data. */
const FILE_BYTES_MIN = 4_096

const LIMITS: readonly Limit[] = [
  ofServices('routes', ROUTES_MAX, (spec, view) => listRoutes(view, spec).length),
  ofServices('bytes of options of routes', ROUTES_BYTES_MAX, (spec, view) =>
    listRoutes(view, spec).reduce((sum, route) => sum + encodeRoute(route).length, 0),
  ),
  ofServices(
    `ports from ${DYNAMIC_PORT_MIN} to ${DYNAMIC_PORT_MAX}`,
    DYNAMIC_PORT_MAX - DYNAMIC_PORT_MIN + 1,
    countDynamicPorts,
  ),
  ofServices('published ports', PORTS_MAX, countPorts),
  // A service and its stack both keep a revision, so most of these count twice.
  {
    what: 'ports in earlier revisions',
    max: 2 * PORTS_MAX,
    table: 'services',
    list: listFormerPorts,
  },
  ofServices('volumes', VOLUMES_MAX, countVolumes),
  ofServices('services', STORED_MAX.services, () => 1),
  ofServices('tasks', STORED_MAX.tasks, (spec, view) => countMostTasks(view, spec)),
  {
    what: 'volumes with a home or settings',
    max: STORED_MAX.volumes,
    table: 'volumes',
    list: (view) => [...view.volumes.list()].map(({ labels }) => ({ labels, amount: 1 })),
  },
  ofFiles('secrets'),
  ofFiles('configs'),
  {
    what: 'logins',
    max: LOGINS_MAX,
    table: 'logins',
    list: (view) => [...view.logins.list()].map(({ spec }) => ofStack(spec?.stack ?? '')),
  },
  {
    what: 'stacks that follow a branch',
    max: BRANCHES_MAX,
    table: 'branches',
    list: (view) => [...view.branches.list()].map(({ stack }) => ofStack(stack)),
  },
  {
    what: 'stacks with routes, variables or an expiry',
    max: STACK_SETTINGS_MAX,
    table: 'stackSettings',
    list: (view) => [...view.stackSettings.list()].map(({ stack }) => ofStack(stack)),
  },
]

/** Throws if the write raises what the caller's scope uses above its share. */
export function checkShares(
  {
    caller,
    before,
    after,
  }: { readonly caller: ApiCaller } & Readonly<Record<'before' | 'after', View>>,
  changes: readonly Change[],
): void {
  if (!isScoped(caller)) return
  checkAddresses(before, caller, changes)
  const add = (uses: readonly Use[], isOwn: boolean): number =>
    uses.reduce(
      (sum, { labels, amount }) => (isInScope(caller, labels) === isOwn ? sum + amount : sum),
      0,
    )
  for (const { what, max, table, list, advice = 'remove some' } of [
    ...LIMITS,
    ...listAddressLimits(after, caller, changes),
    ...listDiskLimits(before, caller, changes),
    ...listResourceLimits(before, caller, changes),
  ]) {
    if (!changes.some((change) => change.table === table)) continue
    const uses = list(after)
    const [own, share] = [add(uses, true), Math.ceil((max - add(uses, false)) / 2)]
    if (own > share && own > add(list(before), true))
      throw newDenial(
        caller,
        `may not have ${own} ${what}, because the share of its scope is ${Math.max(0, share)}: ${advice}, or let a token without a scope add them`,
      )
  }
}

function ofServices(
  what: string,
  max: number,
  measure: (spec: ServiceSpec | undefined, view: View) => number,
): Limit {
  const list = (view: View): readonly Use[] =>
    [...view.services.list()].map(({ spec }) => ({
      labels: spec?.annotations?.labels,
      amount: measure(spec, view),
    }))
  return { what, max, table: 'services', list }
}

function ofFiles(table: 'secrets' | 'configs'): Limit {
  const list = (view: View): readonly Use[] =>
    [...view[table].list()].map(({ spec }) => ({
      labels: spec?.annotations?.labels,
      amount: FILE_BYTES_MIN + (spec?.data.length ?? 0),
    }))
  return { what: `bytes of ${table}`, max: STORED_MAX.fileBytes, table, list }
}

/** These are closed, but other scopes cannot take them. */
function listFormerPorts(view: View): readonly Use[] {
  const count = (specs: readonly ServiceSpec[], running?: readonly ServiceSpec[]): number => {
    const listKeys = (each: readonly ServiceSpec[] = []) =>
      new Set(each.flatMap(({ endpoint }) => endpoint?.ports.map(portKey) ?? []))
    const open = listKeys(running)
    return [...listKeys(specs)].filter((key) => !open.has(key)).length
  }
  const ofServices = [...view.services.list()].map((service) => ({
    labels: service.spec?.annotations?.labels,
    amount: count(listStoredSpecs(service), service.spec && [service.spec]),
  }))
  const ofStacks = [...Map.groupBy(view.stacks.list(), ({ name }) => name)].map(
    ([name, revisions]) => {
      const running = listStackServices(view, name).flatMap(({ spec }) => spec ?? [])
      return {
        ...ofStack(name),
        amount: count(
          revisions.flatMap(({ services }) => services),
          running,
        ),
      }
    },
  )
  return [...ofServices, ...ofStacks]
}

function ofStack(stack: string): Use {
  return { labels: new Map([[STACK_LABEL, stack]]), amount: 1 }
}

function countDynamicPorts(spec: ServiceSpec | undefined): number {
  return (spec?.endpoint?.ports ?? []).filter(
    (port) =>
      isAutoAssigned(port) ||
      (port.publishedPort >= DYNAMIC_PORT_MIN && port.publishedPort <= DYNAMIC_PORT_MAX),
  ).length
}
