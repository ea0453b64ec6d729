/**
 * Lists the cluster's current problems, which the dashboard shows at the top of its home screen.
 */
import { isJob, nameOfNode, pathOf, sortByName } from './cluster-state.js'
import { plural } from './format.js'
import { countOfService, statusOfService } from './status.js'

/** @import { ClusterState, Node, Service, Volume } from './cluster-state.js' */
/**
 * @typedef {{ Node: string, Check: string, Result: string, Message: string, Advice: string }} Finding
 *
 * @typedef {object} Problem
 * @property {'failed' | 'waiting'} tone
 * @property {string} title
 * @property {string} detail the cause, or what the user can do
 * @property {string[]} path the screen that tells more
 * @property {number} [sinceMs]
 */

/** How long an automatic rollback stays in the list of problems. */
const ROLLBACK_MS = 86_400_000

/**
 * Returns the problems, most serious first.
 * @param {ClusterState} state
 * @param {readonly Finding[]} findings
 * @param {number} nowMs
 */
export function listProblems(state, findings, nowMs) {
  const nodes = sortByName(state.nodes)
  const services = sortByName(state.services)
  const volumes = sortByName(state.volumes)
  // A service that waits for its volume is not listed again.
  const waiting = volumes.flatMap(({ Problems, Users }) =>
    Problems.some(({ StopsTasks }) => StopsTasks) ? Users : [],
  )
  const ofVolumes = new Map(volumes.flatMap(judgeVolume).map((problem) => [problem.title, problem]))
  const all = [
    ...judgeLeader(nodes),
    ...nodes.flatMap(judgeNode),
    ...ofVolumes.values(),
    ...services.filter(({ ID }) => !waiting.includes(ID)).flatMap(judgeService),
    ...services.flatMap((service) => judgePorts(state, service)),
    ...services.flatMap((service) => judgeRollback(service, nowMs)),
    ...judgeRoutes(state),
    ...judgeNetworks(state),
    ...judgeImages(state),
    ...judgeBackups(state),
    ...judgeWarnings(nodes, services),
    ...findings
      .filter(({ Message }) => !ofVolumes.has(Message))
      .flatMap((finding) => judgeFinding(state, finding)),
  ]
  return all.sort((a, b) => Number(b.tone === 'failed') - Number(a.tone === 'failed'))
}

/** @param {Node[]} nodes @returns {Problem[]} */
function judgeLeader(nodes) {
  if (nodes.length === 0 || nodes.some(({ Raft }) => Raft === 'leader')) return []
  const detail = 'Containers keep running, but nothing can change until most managers are online.'
  return [{ tone: 'failed', title: 'The cluster has no leader', detail, path: ['nodes'] }]
}

/** @param {Node} node @returns {Problem[]} */
function judgeNode({ ID, Name, State, Raft, Message, Updated, IsDiskFull }) {
  const path = ['nodes', ID]
  if (State === 'down')
    return [
      { tone: 'failed', title: `Node ${Name} is down`, detail: Message, path, sinceMs: Updated },
    ]
  /** @type {Problem[]} */
  const found = []
  if (Raft === 'unreachable') {
    const detail = 'Check its daemon and the network between the managers.'
    found.push({ tone: 'failed', title: `Manager ${Name} is unreachable`, detail, path })
  }
  if (IsDiskFull) {
    const detail = 'No task can start there until you free some space.'
    found.push({ tone: 'failed', title: `The disk of ${Name} is full`, detail, path })
  }
  return found
}

/**
 * Converts node warnings to problems. A warning that several nodes share is listed once. A
 * warning about a service's port is left to `judgePorts`.
 * @param {Node[]} nodes
 * @param {Service[]} services
 */
function judgeWarnings(nodes, services) {
  const ofPorts = new Set(
    services.flatMap(({ ClosedPorts }) => ClosedPorts.map(({ Warning }) => Warning)),
  )
  const warnings = nodes
    .filter(({ State }) => State !== 'down')
    .flatMap((node) => node.Warnings.map((text) => ({ node, text })))
    .filter(({ text }) => !ofPorts.has(text))
  return [...Map.groupBy(warnings, ({ text }) => text)].map(
    /** @returns {Problem} */
    ([detail, [first, ...others]]) => ({
      tone: 'waiting',
      title: `Warning on ${first?.node.Name}${others.length > 0 ? ` and ${plural(others.length, 'other node')}` : ''}`,
      detail,
      path: ['nodes', first?.node.ID ?? ''],
    }),
  )
}

/** @param {Volume} volume @returns {Problem[]} */
function judgeVolume({ Name, Problems }) {
  return Problems.map(({ IsWarning, Message, Advice }) => ({
    tone: IsWarning ? 'waiting' : 'failed',
    title: Message,
    detail: Advice,
    path: ['volumes', Name],
  }))
}

/** @param {Service} service @returns {Problem[]} */
function judgeService(service) {
  const { Name, Rollout, Err, Running, Desired, Updated } = service
  const { tone, word } = statusOfService(service)
  const path = pathOf(service)
  if (Rollout?.State.endsWith('paused')) {
    const detail = [Rollout.Message, Err?.Text].filter(Boolean).join(': ')
    const tone = Running === 0 ? 'failed' : 'waiting'
    return [{ tone, title: `${Name}: ${word}`, detail, path, sinceMs: Updated }]
  }
  if (!isJob(service) && Running >= Desired) return []
  // A rollout in progress counts as a problem only if the service has an error and no running task.
  const isStuck = Rollout?.Completed === 0 && Running === 0 && Desired > 0 && Err !== undefined
  if (tone !== 'failed' && tone !== 'waiting' && !isStuck) return []
  return [
    {
      tone: tone === 'waiting' ? tone : 'failed',
      title: `${Name}: ${countOfService(service)}`,
      detail: Err?.Text ?? 'Its tasks have ended, and its restart policy starts no new ones.',
      path,
      sinceMs: Err?.Since ?? Updated,
    },
  ]
}

/** @param {ClusterState} state @param {Service} service @returns {Problem[]} */
function judgePorts(state, service) {
  const [first] = service.ClosedPorts
  if (first === undefined) return []
  const { size } = new Set(service.ClosedPorts.map(({ Node }) => Node))
  const place = size === 1 ? nameOfNode(state, first.Node) : plural(size, 'node')
  const title = `${service.Name} cannot be reached on ${place}`
  return [{ tone: 'failed', title, detail: first.Warning, path: pathOf(service) }]
}

/** @param {Service} service @param {number} nowMs @returns {Problem[]} */
function judgeRollback(service, nowMs) {
  const { Name, Rollout, PreviousImage, Err } = service
  // An automatic rollback clears the service's previous spec, but a manual one does not. So an
  // empty `PreviousImage` means that the rollback was automatic.
  const isAutomatic = Rollout?.State === 'rollback-completed' && PreviousImage === ''
  if (!isAutomatic || nowMs - Rollout.Completed > ROLLBACK_MS) return []
  const title = `${Name}: an update failed and was rolled back`
  return [
    {
      tone: 'waiting',
      title,
      // A canary can be rolled back for its errors, although none of its tasks has failed.
      detail: Err?.Text ?? Rollout.Message,
      path: pathOf(service),
      sinceMs: Rollout.Started,
    },
  ]
}

/** @param {ClusterState} state @returns {Problem[]} */
function judgeRoutes({ routeProblems, services }) {
  return [...routeProblems.values()].map(({ IsWarning, Message, Advice, Service }) => {
    const service = services.get(Service)
    // A message names its subject first. Its cause can be too long for a title.
    const [title = '', ...cause] = Message.split(/(?<!^"[^"]*"): /)
    return {
      tone: IsWarning ? 'waiting' : 'failed',
      title,
      detail: [cause.join(': '), Advice].filter(Boolean).join('; '),
      path: service ? pathOf(service) : ['routes'],
    }
  })
}

/** @param {ClusterState} state @returns {Problem[]} */
function judgeNetworks({ networks }) {
  return sortByName(networks)
    .filter(({ Err }) => Err !== '')
    .map(({ Name, Err }) => ({
      tone: 'failed',
      title: `Network ${Name} has no addresses`,
      detail: Err,
      path: ['resources', 'networks'],
    }))
}

/** @param {ClusterState} state @returns {Problem[]} */
function judgeImages({ imageWarnings }) {
  return [...imageWarnings.values()].map(({ Message, Advice, DownNode }) => ({
    tone: 'waiting',
    // A full digest would push the names of the nodes out of sight.
    title: Message.replace(/(@sha256:\w{12})\w+/, '$1'),
    detail: Advice,
    path: DownNode === '' ? ['nodes'] : ['nodes', DownNode],
  }))
}

/** @param {ClusterState} state @returns {Problem[]} */
function judgeBackups({ backups }) {
  return [...backups.values()].flatMap(({ Problems }) =>
    Problems.map(({ IsWarning, Message, Advice }) => ({
      tone: IsWarning ? 'waiting' : 'failed',
      title: Message,
      detail: Advice,
      path: ['events'],
    })),
  )
}

/** @param {ClusterState} state @param {Finding} finding @returns {Problem[]} */
function judgeFinding(state, { Node, Check, Result, Message, Advice }) {
  // Skip `tsswarm doctor` findings about services, routes, images, backups, down nodes and node
  // warnings. The dashboard already derives those problems from the live cluster state.
  const node = state.nodes.get(Node)
  if (['services', 'routes', 'images', 'backups'].includes(Check) || node?.State === 'down')
    return []
  if (node?.Warnings.some((warning) => Message.includes(warning))) return []
  if (Result !== 'problem' && Result !== 'warning') return []
  const title = `${nameOfNode(state, Node)}: ${Message}`
  const tone = Result === 'problem' ? 'failed' : 'waiting'
  if (Check === 'volumes') return [{ tone, title: Message, detail: Advice, path: ['volumes'] }]
  return [{ tone, title, detail: Advice, path: ['nodes', Node] }]
}
