/**
 * Loads this node's `docker run` containers from disk. Only the containerd runtime supports such
 * containers, so nothing is loaded with any other runtime.
 */
import type { Runtime } from '../engine/runtime/runtime.ts'
import { Bridges } from '../engine/standalone/bridges.ts'
import { newContainerFiles, newNetworkFiles } from '../engine/standalone/record-files.ts'
import { NodeStandalone } from '../engine/standalone/standalone-containers.ts'
import type { Log } from '../lib/log.ts'
import { checkDescription } from '../manager/dispatcher/node-description.ts'
import type { Config } from './settings/config.ts'

/**
 * Loads this node's containers and networks, and returns the object that manages them. Returns
 * undefined if the runtime does not support `docker run` containers.
 */
export async function openStandalone({
  runtime,
  config,
  log,
}: {
  readonly runtime: Runtime
  readonly config: Pick<Config, 'stateDirectory'>
  readonly log: Log
}): Promise<NodeStandalone | undefined> {
  const { standalone, inspection, volumes } = runtime
  if (standalone === undefined || inspection === undefined) return undefined
  const ownLog = log.child({ component: 'standalone' })
  const containers = new NodeStandalone({
    checkDescription: (description) => checkDescription('', description, []),
    runtime: {
      standalone,
      inspection,
      list: () => runtime.list(),
      probe: (...call) => runtime.probe(...call),
      remove: (id) => runtime.remove(id),
    },
    removeVolume: async (name) => void (await volumes?.remove(name)),
    files: newContainerFiles(config.stateDirectory, ownLog),
    bridges: new Bridges({
      runtime: standalone,
      files: newNetworkFiles(config.stateDirectory, ownLog),
    }),
    log: ownLog,
  })
  await containers.open()
  return containers
}
