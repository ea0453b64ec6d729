/**
 * Lets the standalone containers of an older release keep their reach. The first daemon of this
 * release lists them, unless the host has already kept its containers from the swarm's ports.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { writeFileSafely } from '../../lib/io/safe-file.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'

/** Returns the ids of the containers that pass the shield. */
export function listOpenContainers(stateDirectory: string, hasShield: boolean): readonly string[] {
  const [list, records] = [
    join(stateDirectory, 'open-containers'),
    join(stateDirectory, 'containers'),
  ]
  if (existsSync(list)) return readFileSync(list, 'utf8').split('\n').filter(isStandaloneId)
  const ids = hasShield || !existsSync(records) ? [] : readdirSync(records).filter(isStandaloneId)
  writeFileSafely(list, ids.join('\n'))
  return ids
}
