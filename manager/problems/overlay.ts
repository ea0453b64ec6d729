/**
 * Finds overlay packets that do not arrive, or only if they are small. The nodes probe each other
 * anyway (docs/overlay.md). Each kind of fault is one problem, however many pairs of nodes it affects.
 */
import type { LostPath } from '../../proto/gen/container-streams.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { DATA_PATH_PORT } from '../../rules/swarm-ports.ts'
import { VXLAN_BYTES } from '../../rules/vxlan.ts'
import { getDataPathAddr, nameOfNode } from '../model/node.ts'
import { formatNames } from '../model/routes/status.ts'
import type { View } from '../store/view.ts'
import { type Blame, compareNames, findBlame, formatNodes, type Link } from './broken-links.ts'
import type { Facts, Host } from './facts.ts'
import { adviseOnBarrier } from './host-advice.ts'
import { FIREWALL_DELAY_MS } from './nodes.ts'
import { hashText, MTU_KEY, OVERLAY_KEY, type Problem, subjectOfNode } from './problem.ts'

/** A host that has lost its power no longer counts as alive by then, so it is not blamed twice. */
const SILENT_DELAY_MS = 15_000
/** The node has already seen several full-size packets fail while smaller ones passed. */
const NARROW_DELAY_MS = 8_000

type Reporter = { readonly node: Node; readonly host: Host }
type LostLink = Link & LostPath

export function findOverlayProblems({ view, reports }: Facts): readonly Problem[] {
  const reporters = [...(reports?.hosts ?? [])].flatMap(([id, host]) => {
    const node = host.barriers.length + host.lostPaths.length > 0 ? view.nodes.get(id) : undefined
    return node?.status?.state === 'ready' ? [{ node, host }] : []
  })
  if (reporters.length === 0) return []
  // Only a node that is known to be alive can be blamed for its network.
  const reachable = new Map(
    [...view.nodes.list()]
      .filter((node) => node.status?.state === 'ready' && reports?.hosts.get(node.id)?.isAlive)
      .map((node) => [getDataPathAddr(node), node]),
  )
  const links = reporters.flatMap(({ node: from, host }) =>
    host.lostPaths.flatMap((path): readonly LostLink[] => {
      const to = reachable.get(path.addr)
      return to === undefined ? [] : [{ ...path, from, to }]
    }),
  )
  const silent = links.filter(({ largest }) => largest === 0)
  const port = [...view.networks.list()].find((each) => each.dataPathPort > 0)?.dataPathPort
  return [
    ...findBarriers(view, reporters),
    ...findSilence(
      silent.filter(({ isEncrypted }) => !isEncrypted),
      OVERLAY_KEY,
      () => [port ?? DATA_PATH_PORT],
    ),
    ...findSilence(
      silent.filter(({ isEncrypted }) => isEncrypted),
      `${OVERLAY_KEY} encrypted`,
      listKeyPorts,
    ),
    ...findNarrowness(links.filter(({ largest }) => largest > 0)),
  ]
}

/** The first rule has the key of the lost packets, because it is the same fault with a known cause. */
function findBarriers(view: View, reporters: readonly Reporter[]): readonly Problem[] {
  const barred = reporters
    .toSorted((a, b) => compareNames(a.node, b.node))
    .flatMap(({ node, host }) =>
      host.barriers
        .filter(({ traffic }) => traffic === 'tunnel')
        .map((barrier) => ({ node, ...adviseOnBarrier(barrier) })),
    )
  return [...Map.groupBy(barred, ({ message }) => message)].flatMap(
    ([message, group], at): readonly Problem[] =>
      group.slice(0, 1).map(({ node, fix }) => ({
        key: at === 0 ? OVERLAY_KEY : `${OVERLAY_KEY} ${hashText(message)}`,
        check: 'firewall',
        severity: view.nodes.size > 1 ? 'problem' : 'warning',
        subject: subjectOfNode(node),
        title: `${formatNodes(group.map((each) => each.node))}: ${message}`,
        cause: '',
        fix,
        follows: at === 0 ? [] : [OVERLAY_KEY],
        delayMs: FIREWALL_DELAY_MS,
      })),
  )
}

function findSilence(
  links: readonly LostLink[],
  key: string,
  listPorts: (hub: Node) => readonly number[],
): readonly Problem[] {
  const blame = findBlame(links)
  if (blame === undefined) return []
  const { hub, peers } = blame
  const kind = key === OVERLAY_KEY ? 'overlay' : 'encrypted'
  return [
    {
      ...newProblem(key, blame),
      title: `${nameOfNode(hub)}: ${kind} network packets do not reach ${formatNodes(peers)}, or the replies do not come back`,
      fix: `open UDP port ${listPorts(hub).join(' and ')} between ${formatEnds(blame)}, both ways`,
      follows: key === OVERLAY_KEY ? [] : [OVERLAY_KEY],
      delayMs: SILENT_DELAY_MS,
    },
  ]
}

function listKeyPorts({ description }: Node): readonly number[] {
  return description?.pathKeys.map(({ port }) => port) ?? []
}

function findNarrowness(links: readonly LostLink[]): readonly Problem[] {
  const blame = findBlame(links)
  if (blame === undefined) return []
  const { hub, peers } = blame
  const largest = links.reduce((least, each) => Math.min(least, each.largest), Infinity)
  const mtu = links.reduce((most, each) => Math.max(most, each.mtu), 0)
  const needed = mtu + VXLAN_BYTES[getDataPathAddr(hub).includes(':') ? 128 : 32]
  return [
    {
      ...newProblem(MTU_KEY, blame),
      title: `${nameOfNode(hub)}: packets of more than ${largest} bytes do not reach ${formatNodes(peers)}, but networks send up to ${mtu}`,
      fix: `raise the MTU of every link between ${formatEnds(blame)} to ${needed}, or recreate the networks with --opt com.docker.network.driver.mtu=${largest}`,
      delayMs: NARROW_DELAY_MS,
    },
  ]
}

function formatEnds({ hub, peers }: Blame): string {
  return `${getDataPathAddr(hub)} and ${formatNames(peers.map(getDataPathAddr))}`
}

function newProblem(key: string, { hub, rest }: Blame): Omit<Problem, 'title' | 'fix'> {
  return { key, check: 'network', severity: 'problem', subject: subjectOfNode(hub), cause: rest }
}
