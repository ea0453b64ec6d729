/**
 * Decides for each service whether it survives the loss of any one host, what would be lost, how far
 * back its backups go, and what is open to the internet (docs/protection.md). The other files of
 * this folder each judge one part, and the worst finding counts. The view may be limited to what a
 * caller can read.
 */

import type { Service } from '../../../proto/gen/objects.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { isWanted } from '../../../proto/task-state.ts'
import type {
  ProtectionJson,
  ServiceProtectionJson,
  WeaknessJson,
} from '../../../rules/api/protection.ts'
import type { View } from '../../store/view.ts'
import { findService } from '../named-service.ts'
import { isProduction } from '../production.ts'
import { findStackName } from '../stacks.ts'
import { getState } from '../task.ts'
import { isNodeLost } from '../volumes/homes.ts'
import { describeBackups } from './backups.ts'
import { judgeExposure } from './exposure.ts'
import { type Finding, isUnsure, keyOf, type Survival } from './finding.ts'
import { judgeMounts } from './mounts.ts'
import { judgeRestart } from './restart.ts'
import { type Sight, Survey } from './survey.ts'
import { judgeUpdates } from './updates.ts'

/** This is about a second of work. It suffices for 10,000 usual services on 1,000 nodes. */
const STEPS_MAX = 1_200_000
const SERVICE_STEPS = 50
const NAMED_SERVICES_MAX = 10
/** The worst comes first. A service without tasks has nothing that could survive. */
const SURVIVALS: readonly Survival['level'][] = ['idle', 'no', 'unknown', 'pending', 'yes']
const LOSSES: readonly ServiceProtectionJson['Loses'][] = ['all', 'unknown', 'writes', 'nothing']

type Judged = {
  readonly service: Service
  readonly findings: Finding[]
  readonly needs: readonly Service[]
}

export function judgeServices(
  view: View,
  services: readonly Service[],
  sight: Sight,
): ProtectionJson {
  const survey = new Survey(view, sight)
  const judged = new Map<string, Judged>()
  const sorted = services.toSorted((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1))
  for (const first of sorted) {
    const queue = [first]
    // The loop also visits the services that it adds.
    for (const service of queue) {
      if (judged.has(service.id) || survey.steps > STEPS_MAX) continue
      const own = judgeService(survey, service)
      judged.set(service.id, own)
      queue.push(...own.needs)
    }
  }
  passOn(judged)
  const shown = sorted.flatMap(({ id }) => judged.get(id) ?? [])
  const all = shown.flatMap(({ findings }) => findings)
  return {
    Production: isProduction(view),
    Services: shown.map(toRow),
    Omitted: services.length - shown.length,
    Weaknesses: listWeaknesses(shown),
    Pending: [...new Set(all.flatMap(({ pending }) => pending ?? []))],
    Notes: [...new Set(all.flatMap(({ note }) => note ?? []))],
  }
}

function judgeService(survey: Survey, service: Service): Judged {
  const { view, nodes, sight } = survey
  const tasks = [...view.tasks.by('service', service.id)]
  const { env = [], mounts = [] } = service.spec?.task?.container ?? {}
  survey.spend(SERVICE_STEPS + tasks.length + env.length + mounts.length)
  const running = tasks.filter(
    (task) =>
      isWanted(task.desiredState) &&
      getState(task) === 'running' &&
      (nodes.length === 0 || !isNodeLost(view, task.nodeId)),
  )
  const subject = { service, tasks, running }
  const restart = judgeRestart(survey, subject)
  const isStuck = restart.some(({ weakness }) => weakness !== undefined)
  const awaited = (service.spec?.dependencies ?? [])
    .filter(({ optional, condition }) => !optional && condition !== 'completed')
    .map((each) => findService(view, each.service))
  const isHidden = sight.isScoped && awaited.includes(undefined)
  const findings = [
    ...restart,
    ...judgeMounts(survey, subject, isStuck),
    ...judgeExposure(survey, subject),
    ...judgeUpdates(survey, subject),
    ...(isHidden ? [{ survival: isUnsure('needs a service outside your scope') }] : []),
  ]
  const needs = [...awaited, ...listCalled(survey, service)].flatMap((each) => each ?? [])
  return { service, findings, needs: needs.filter(({ id }) => id !== service.id) }
}

/** Many Compose files have no `depends_on`, and name a service only as a host in a variable. */
function listCalled(survey: Survey, service: Service): readonly Service[] {
  const { view } = survey
  const stack = findStackName(service)
  const hosts = (service.spec?.task?.container?.env ?? []).flatMap((variable) => {
    const [key = ''] = variable.split('=', 1)
    const value = variable.slice(key.length + 1)
    const [, authority = /HOST|ADDR|SERVER/.test(key) ? value : ''] = value.split('://', 2)
    return authority.split('/', 1)[0]?.split('@').at(-1)?.split(':', 1)[0] || []
  })
  return [...new Set(hosts)].flatMap(
    (host) =>
      (stack && findService(view, `${stack}_${host}`)) ||
      findService(view, host) ||
      survey.listByAlias(service, host),
  )
}

/** No service survives better than one that it needs, directly or through others. */
function passOn(judged: ReadonlyMap<string, Judged>): void {
  const all = [...judged.values()]
  const edges = all.flatMap((user) => user.needs.map(({ id }) => ({ id, user })))
  const users = Map.groupBy(edges, ({ id }) => id)
  for (const { id, user } of edges)
    if (!judged.has(id)) user.findings.push({ survival: isUnsure('the swarm is too large') })
  for (const level of ['no', 'unknown', 'pending'] as const) {
    const reached = new Set(
      all.filter(({ findings }) =>
        findings.some(({ survival }) => survival?.level === level && !survival.isRunning),
      ),
    )
    // The loop also visits the services that it adds.
    for (const { service, findings } of reached) {
      if (getSurvival(findings).level === 'idle') continue
      for (const { user } of users.get(service.id) ?? []) {
        const start = level === 'pending' ? 'being set up' : level
        user.findings.push({ survival: { level, text: `${start}: needs ${keyOf(service)}` } })
        reached.add(user)
      }
    }
  }
}

function getSurvival(findings: readonly Finding[]): Survival {
  const all = findings.flatMap(({ survival }) => survival ?? [])
  for (const level of SURVIVALS) {
    const found = all.filter((each) => each.level === level)
    // The way in which the data survives comes last, and says more than that of the tasks.
    const first = level === 'yes' ? found.at(-1) : found[0]
    if (first !== undefined) return first
  }
  return isUnsure('not judged')
}

function toRow({ service, findings }: Judged): ServiceProtectionJson {
  const { level, text } = getSurvival(findings)
  const caveats = level === 'yes' ? findings.flatMap(({ caveat }) => caveat ?? []) : []
  const [loss] = findings
    .flatMap((each) => each.loss ?? [])
    .sort((a, b) => LOSSES.indexOf(a.level) - LOSSES.indexOf(b.level) || (b.ms ?? 0) - (a.ms ?? 0))
  return {
    ID: service.id,
    Name: nameOf(service),
    Stack: findStackName(service) ?? '',
    Survives: level,
    Survival: [text, ...caveats].join(', '),
    Loses: loss?.level ?? 'nothing',
    Loss: loss?.text ?? 'nothing',
    Backups: describeBackups(findings),
    Open: [...new Set(findings.flatMap(({ open }) => open ?? []))],
  }
}

function listWeaknesses(judged: readonly Judged[]): readonly WeaknessJson[] {
  const all = judged.flatMap(({ service, findings }) =>
    findings.flatMap(({ weakness }) => (weakness ? { weakness, name: nameOf(service) } : [])),
  )
  return [...Map.groupBy(all, ({ weakness }) => weakness.Message).values()]
    .flatMap((same) =>
      same.slice(0, 1).map(({ weakness }) => ({
        ...weakness,
        Services: [...new Set(same.map(({ name }) => name))].slice(0, NAMED_SERVICES_MAX),
        IsSerious: same.some((each) => each.weakness.IsSerious === true),
      })),
    )
    .sort((a, b) => Number(b.IsSerious) - Number(a.IsSerious))
}
