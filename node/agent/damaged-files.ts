/**
 * Lists unreadable files in the state directory, for `tsswarm doctor`. The daemon runs without the
 * data in these files. It leaves the files in place so that the user can restore them.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { newContainerFiles, newNetworkFiles } from '../../engine/standalone/record-files.ts'
import { silentLog } from '../../lib/log.ts'
import { ConfigNetworks } from '../host/config-networks.ts'
import { damagedPath } from '../io/state-file.ts'

export function listDamagedFiles(stateDirectory: string): readonly string[] {
  const records = [newContainerFiles, newNetworkFiles].flatMap((open) => {
    const files = open(stateDirectory, silentLog)
    return [...files.load().damaged].map((id) => files.pathOf(id))
  })
  const { damage } = new ConfigNetworks({ stateDirectory, isUsed: () => false, log: silentLog })
  const agentState = damagedPath(join(stateDirectory, 'agent', 'state'))
  return [
    ...records,
    ...(damage === undefined ? [] : [damage.path]),
    ...(existsSync(agentState) ? [agentState] : []),
  ]
}
