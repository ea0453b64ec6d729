/**
 * Keeps the fenced tasks of other nodes running while this manager is away, if the quorum goes with
 * it (docs/disconnect.md). Those nodes announce an absence of their own, which puts their fences off.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { isFenced } from '../../manager/model/disconnect.ts'
import { isDead } from '../../manager/model/task.ts'
import type { View } from '../../manager/store/view.ts'
import type { ManagerShell } from './manager-shell.ts'

const WAIT_MS = 3_000
/** The answers to the nodes' goodbyes need a moment to leave this host. */
const POLL_MS = 200

export async function pauseFencedNodes(
  shell: ManagerShell,
  ownId: string,
  returnMs: number,
): Promise<void> {
  const { members, leaderId } = shell.status()
  const voters = members.filter(({ isVoter }) => isVoter)
  const staying = voters.filter(({ nodeId, isConnected }) => nodeId !== ownId && isConnected)
  if (leaderId === 0 || staying.length > voters.length / 2) return
  const listWaiting = (): readonly string[] =>
    listFencedNodes(shell.view()).filter((id) => id !== ownId)
  const nodeIds = listWaiting()
  if (nodeIds.length === 0) return
  // A node that misses the command keeps its usual fences.
  for (const id of nodeIds)
    shell.command(id, { body: { kind: 'pause', pause: { returnMs } } }).catch(() => undefined)
  for (let waited = 0; waited < WAIT_MS && listWaiting().length > 0; waited += POLL_MS)
    await delay(POLL_MS)
  await delay(POLL_MS)
}

function listFencedNodes(view: View): readonly string[] {
  return [...view.nodes.list()]
    .filter(({ status }) => status?.state === 'ready')
    .map(({ id }) => id)
    .filter((id) => [...view.tasks.by('node', id)].some((task) => isFenced(task) && !isDead(task)))
}
