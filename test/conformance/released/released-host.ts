/**
 * Opens the state directory of a released version with the code that a daemon uses at startup,
 * migrates it, and serves the API from it. Only containerd is simulated, because its data was not recorded.
 */
import { join } from 'node:path'
import { newApi } from '../../../api/server/server.ts'
import type { Host } from '../../../engine/runtime/host.ts'
import { newContainerFiles, newNetworkFiles } from '../../../engine/standalone/record-files.ts'
import type { NodeStandalone } from '../../../engine/standalone/standalone-containers.ts'
import { VolumeStore } from '../../../engine/volumes/volume-store.ts'
import { defined } from '../../../lib/assert.ts'
import { systemRandom } from '../../../lib/io/random.ts'
import { silentLog } from '../../../lib/log.ts'
import { loadSnapshot } from '../../../manager/consensus/persist.ts'
import { Replica } from '../../../manager/replica.ts'
import { newEntry } from '../../../manager/store/entry.ts'
import type { Store } from '../../../manager/store/store.ts'
import { openWal } from '../../../manager/wal/wal.ts'
import { migrate } from '../../../migrations/store/migrate.ts'
import { AuditFiles } from '../../../node/audit/audit-files.ts'
import { parseAuditSettings } from '../../../node/audit/audit-settings.ts'
import { readDataKeys } from '../../../node/identity/data-keys.ts'
import { LOG_MARK, loadIdentity } from '../../../node/identity/identity.ts'
import { KeyVault } from '../../../node/identity/key-vault.ts'
import { NodeDisk } from '../../../node/io/disk.ts'
import { newStateFile } from '../../../node/io/state-file.ts'
import { newStateSeal } from '../../../node/io/state-seal.ts'
import { type AgentState, decodeAgentState } from '../../../proto/gen/agent.ts'
import { decodeSnapshotPayload } from '../../../proto/gen/consensus.ts'
import { ApiClient, member } from '../../api-client.ts'
import { TestBackend } from '../../backend.ts'
import { newTestStandalone, TestStandaloneRuntime } from '../../standalone-runtime.ts'
import { listExpected, unpackHost } from './released.ts'

export type ReleasedHost = {
  readonly client: ApiClient
  readonly stateDirectory: string
  readonly agentState: AgentState
  close(): Promise<void>
}

/** Unpacks a host's state directory into `folder` and opens it. */
export async function openHost(
  release: string,
  name: string,
  folder: string,
): Promise<ReleasedHost> {
  const stateDirectory = unpackHost(release, name, folder)
  const vault = new KeyVault(stateDirectory)
  const { store, nodeId } = openStore(stateDirectory, vault)
  // The store does not record which manager is the leader, but the recorded node list does.
  const leader = listExpected(release, 'nodes').find((node) => member(node, 'ManagerStatus.Leader'))
  const managers = [...store.view().nodes.list()].map((node) => ({
    nodeId: node.id,
    addr: node.member?.addr ?? '',
    isLeader: node.id === leader?.['ID'],
    isReachable: true,
  }))
  const standalone = await openStandalone(release, stateDirectory)
  // Reading volumes runs no program on the host.
  const volumes = new VolumeStore({} as Host, {
    directory: join(stateDirectory, 'volumes'),
    listUsers: async () => [],
  })
  const backend = Object.assign(new TestBackend(store, { nodeId, managers }), {
    standalone,
    volumes,
  })
  const flags = { maxSize: undefined, maxAge: undefined, driver: undefined, options: [] }
  const audit = new AuditFiles(join(stateDirectory, 'audit'), parseAuditSettings(flags), silentLog)
  const seal = newStateSeal(vault.loadKey('agent.key'))
  const state = newStateFile(join(stateDirectory, 'agent', 'state'), seal, silentLog).load()
  return {
    client: new ApiClient(backend, newApi({ backend, log: silentLog, audit })),
    stateDirectory,
    agentState: decodeAgentState(defined(state, 'the agent state is readable')),
    close: () => {
      standalone.close()
      return audit.close()
    },
  }
}

function openStore(
  stateDirectory: string,
  vault: KeyVault,
): { readonly store: Store; readonly nodeId: string } {
  const { claims, record } = defined(loadIdentity(vault), 'the host is a node of a swarm')
  using disk = new NodeDisk(stateDirectory)
  const opened = openWal(disk, 'raft', {
    keys: readDataKeys(vault.loadKey('raft.key')),
    random: systemRandom,
    mark: LOG_MARK,
    identity: { clusterId: claims.clusterId, raftId: record.raftId },
  })
  const replica = new Replica()
  const snapshot = loadSnapshot(opened)
  if (snapshot !== undefined)
    replica.install(snapshot.index, decodeSnapshotPayload(snapshot.data).store)
  for (const { index, term, type, data } of opened.entries)
    replica.apply({ index, term, data: type === 'normal' ? data : new Uint8Array() })
  const { store } = replica
  const { index, timeMs } = store.view()
  const changes = migrate(store.view(), systemRandom)
  store.apply(index + 1, newEntry(changes, { timeMs, wallMs: Date.now() }))
  return { store, nodeId: claims.nodeId }
}

/** Loads the standalone containers and local networks. Containers that were running still run. */
async function openStandalone(release: string, stateDirectory: string): Promise<NodeStandalone> {
  const runtime = new TestStandaloneRuntime()
  for (const { Id, State } of listExpected(release, 'containers')) {
    const id = String(Id)
    runtime.containers.set(id, {
      taskId: id,
      containerId: id,
      state: State === 'running' ? 'running' : 'exited',
      pid: 0,
      exit: undefined,
      hostPorts: [],
    })
  }
  const standalone = newTestStandalone(
    runtime,
    newContainerFiles(stateDirectory, silentLog),
    newNetworkFiles(stateDirectory, silentLog),
  )
  await standalone.open()
  return standalone
}
