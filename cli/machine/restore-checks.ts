/**
 * Decides whether `machine restore` may go on. Two swarms with the same keys would both write
 * backups and serve visitors, so only a drill may begin while the old swarm still answers.
 */
import { type Json, textAt } from '../../lib/json/json.ts'
import type { Context } from '../context/store.ts'
import { type Candidate, findOwnNode, type Problem } from './checks.ts'

const DRILL = 'To practise beside it, add --drill and name other hosts'
const SURVIVORS = 'docs/backups.md#keep-the-hosts-that-have-survived'

/** Returns the hosts that are in a swarm. `nodes` are those of an unfinished restore. */
export function judgeMembers(
  hosts: readonly Candidate[],
  nodes: readonly Json[],
  swarmId: string,
): readonly Problem[] {
  return hosts
    .filter(({ facts }) => textAt(facts.info, 'Swarm', 'LocalNodeState') === 'active')
    .filter(({ facts }) => findOwnNode(facts, nodes) === undefined)
    .map(({ name: host, facts }) =>
      textAt(facts.info, 'Swarm', 'Cluster', 'ID') === swarmId
        ? {
            host,
            cause: 'it is a manager of this swarm, which therefore needs no restore',
            fix: `see 'tsswarm doctor', and docs/disasters.md if it has lost the other managers. ${DRILL}`,
          }
        : {
            host,
            cause: 'it is in a swarm',
            fix: `name another host, or run 'tsswarm leave --force' on it. If it is a survivor of the lost swarm, its data is newer than the backups: see ${SURVIVORS}`,
          },
    )
}

/** Returns why there is no restore while these nodes of the old swarm answer. */
export function describeAnswering(names: readonly string[]): string {
  return [
    `the old swarm still answers on ${names.join(', ')}, and its data is newer than the backups.`,
    `If a manager has survived, you need no restore: see docs/disasters.md. To keep the data of a worker, see ${SURVIVORS}.`,
    `To give these hosts up, shut them down, and run this command again. ${DRILL}.`,
  ].join('\n')
}

export type ContextUse = {
  readonly isDrill: boolean
  /** The IDs of the nodes in the backup. */
  readonly oldIds: readonly string[]
  /** The IDs of the nodes of an unfinished restore, and the addresses of the named hosts. */
  readonly ownIds: readonly string[]
  readonly addresses: readonly string[]
}

/** Returns why the restore must not replace the machines of a saved context. */
export function findContextObstacle(context: Context, use: ContextUse): string | undefined {
  const { name, addresses, machines } = context
  const has = (ids: readonly string[]): boolean =>
    machines.some(({ nodeId }) => ids.includes(nodeId))
  if (has(use.oldIds))
    return use.isDrill
      ? `the context "${name}" belongs to the original swarm: give the drill another one with --context`
      : undefined
  const all = [...addresses, ...machines.map(({ address }) => address)]
  if (has(use.ownIds) || all.every((address) => use.addresses.includes(address))) return undefined
  return `the context "${name}" has no node of this swarm: choose another name with --context, or run 'tsswarm context rm ${name}'`
}
