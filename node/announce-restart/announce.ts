/**
 * Says goodbye to the managers in the name of a stopped daemon. If they confirm it, the agent's
 * saved state and the keeper's leases get the extension that the agent would have given them.
 */
import { join } from 'node:path'
import { getKeeperTimes } from '../../agent/fence-times.ts'
import { ManagerContact } from '../../agent/manager-contact.ts'
import { getStopAfterMs } from '../../agent/task.ts'
import { newId } from '../../lib/id.ts'
import { readBootMs } from '../../lib/io/clock.ts'
import { systemRandom } from '../../lib/io/random.ts'
import { silentLog } from '../../lib/log.ts'
import { STOP_MARGIN_MS } from '../../manager/model/disconnect.ts'
import { type AgentState, decodeAgentState, encodeAgentState } from '../../proto/gen/agent.ts'
import { dispatcherService, type Hello } from '../../proto/gen/dispatcher.ts'
import { emptyNodeDescription } from '../../proto/gen/objects.ts'
import { newClient } from '../../proto/grpc.ts'
import { GOODBYE_ANSWER_MS, RESTART_RETURN_MS } from '../../rules/data/fence.ts'
import { type Identity, loadIdentity, transportOf } from '../identity/identity.ts'
import type { KeyVault } from '../identity/key-vault.ts'
import { askManagers } from '../io/ask-managers.ts'
import { FenceFiles } from '../io/fence-files.ts'
import { newStateFile } from '../io/state-file.ts'
import { newStateSeal } from '../io/state-seal.ts'
import { openHostPaths } from '../keeper/host-paths.ts'
import { identityOf } from '../keeper/process-identity.ts'

const BOOT_ID = identityOf(process.pid).bootId

/** The caller must hold the lock of the state directory. Throws if the fences stay as they are. */
export async function announceRestart(
  stateDirectory: string,
  vault: KeyVault,
  returnMs: number,
): Promise<void> {
  const identity = loadIdentity(vault)
  if (identity === undefined) return
  const seal = newStateSeal(vault.loadKey('agent.key'))
  const file = newStateFile(join(stateDirectory, 'agent', 'state'), seal, silentLog)
  const saved = file.load()
  if (saved === undefined) return
  const state = decodeAgentState(saved)
  const sentMs = readBootMs()
  // Nobody can answer if the quorum has gone with this daemon. Nobody can replace a task either,
  // and the time of the daemon's own goodbye only begins to pass when it is back.
  const isQuorumGone = identity.record.raftId !== 0 && identity.record.managers.length <= 2
  if (!isQuorumGone) await sayGoodbye(identity, state, returnMs)

  const fenced = state.tasks.flatMap(({ task }) => (task && getStopAfterMs(task) > 0 ? task : []))
  if (fenced.length === 0) return
  const contact = new ManagerContact(BOOT_ID, state.contact, state.extendedBootMs)
  // After this time, the managers may have replaced a task.
  if (contact.fenceAgeMs(readBootMs()) >= Math.min(...fenced.map(getStopAfterMs)) + STOP_MARGIN_MS)
    throw new Error('the node has been without contact for too long')
  contact.extend(sentMs, isQuorumGone ? RESTART_RETURN_MS : returnMs)
  const extendedBootMs = contact.extendedMs
  file.save(encodeAgentState({ ...state, contact: contact.save(), extendedBootMs }))
  const files = new FenceFiles(openHostPaths(stateDirectory).runDirectory)
  const leases = files.readLeases().map((lease) => {
    const task = fenced.find(({ id }) => id === lease.taskId)
    return task ? { ...lease, ...getKeeperTimes(task, state.lossLimits, extendedBootMs) } : lease
  })
  files.writeLeases(leases)
}

function sayGoodbye(identity: Identity, { mark }: AgentState, returnMs: number): Promise<void> {
  const hello: Hello = {
    bootId: BOOT_ID,
    bootMs: Math.floor(readBootMs()),
    instance: newId(systemRandom),
    description: emptyNodeDescription,
    taskIds: [],
    digests: new Map(),
    // No manager has this index, so none registers the node.
    seen: { epoch: mark?.epoch ?? 0, index: Number.MAX_SAFE_INTEGER },
  }
  const { managers, advertiseAddr } = identity.record
  const others = managers.filter((addr) => addr !== advertiseAddr)
  return askManagers(others, transportOf(identity), async (channel) => {
    const stream = newClient(channel, dispatcherService).session({ deadlineMs: GOODBYE_ANSWER_MS })
    await stream.send({ body: { kind: 'hello', hello } })
    await stream.send({ body: { kind: 'goodbye', goodbye: { returnMs } } })
    for await (const _ of stream) {
      // Only the end of the stream matters.
    }
  })
}
