/**
 * Keeps the node's shield (`engine/network/shield.ts`) on disk. A new daemon writes the host's table
 * before it hears from a manager, and that must not open the ports.
 */
import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { planShield, type Shield } from '../../engine/network/shield.ts'
import type { DesiredNetworks } from '../../engine/runtime/runtime.ts'
import { isEqual } from '../../lib/equal.ts'
import { replaceFile } from '../../lib/io/safe-file.ts'
import { type Json, listAt, textsAt } from '../../lib/json/json.ts'
import { listOpenContainers } from '../../migrations/host/open-containers.ts'
import type { Reachable } from '../../rules/swarm-ports.ts'

export type ToldShield = Pick<DesiredNetworks, 'shielded' | 'nodeId' | 'granted'>

export class StoredShield {
  readonly #path: string
  readonly #openIds: readonly string[]
  #shield: Shield | undefined
  #hosts: DesiredNetworks['shielded']
  #saved: Shield | undefined

  constructor(stateDirectory: string) {
    this.#path = join(stateDirectory, 'shield.json')
    this.#shield = readShield(this.#path)
    this.#saved = this.#shield
    this.#openIds = listOpenContainers(stateDirectory, this.#shield !== undefined)
  }

  get value(): Shield | undefined {
    return this.#shield
  }

  set({ shielded, nodeId, granted: tasks }: ToldShield): void {
    const pass = (name: Reachable): string[] => [...(tasks?.[name] ?? []), ...this.#openIds]
    const granted = { 'swarm-ports': pass('swarm-ports'), 'cloud-metadata': pass('cloud-metadata') }
    const known = shielded !== undefined && shielded === this.#hosts ? this.#shield : undefined
    this.#hosts = shielded
    if (known !== undefined && isEqual(known.granted, granted)) return
    this.#shield = shielded && { ...(known ?? planShield(shielded.values(), nodeId)), granted }
  }

  /** Throws if the disk refuses. The next call then tries again. */
  save(): void {
    if (this.#saved === this.#shield) return
    if (this.#shield === undefined) rmSync(this.#path, { force: true })
    else replaceFile(this.#path, JSON.stringify(this.#shield))
    this.#saved = this.#shield
  }
}

function readShield(path: string): Shield | undefined {
  try {
    const stored: Json = JSON.parse(readFileSync(path, 'utf8'))
    return {
      ownPorts: listAt(stored, 'ownPorts').map(Number),
      addresses: textsAt(stored, 'addresses'),
      listeners: textsAt(stored, 'listeners'),
      granted: {
        'swarm-ports': textsAt(stored, 'granted', 'swarm-ports'),
        'cloud-metadata': textsAt(stored, 'granted', 'cloud-metadata'),
      },
    }
  } catch {
    return undefined
  }
}
