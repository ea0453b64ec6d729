/**
 * PortBook records which service publishes which port on the ingress network. If the user has not
 * chosen the published port, PortBook assigns one from 30000 upwards, as Docker Swarm does. The
 * service keeps that port as long as it publishes the same target port.
 */
import type { Service } from '../../proto/gen/objects.ts'
import type { PortConfig } from '../../proto/gen/types.ts'
import { isChosen, isSamePort, listPorts } from '../model/networks.ts'
import type { View } from '../store/view.ts'

const CHOSEN_MIN = 30_000
const CHOSEN_MAX = 32_767

export class PortBook {
  /**
   * The id of the service that publishes each port. A key consists of protocol and port number, as
   * in `tcp/80`.
   */
  readonly #owners: Map<string, string> = new Map()
  /**
   * The published ports of each service, in the form `tcp/80`. The key is the id of the service.
   */
  readonly #ports: Map<string, readonly string[]> = new Map()
  /** The ids of services that wait for a published port, because no port number was free. */
  readonly #refused: Set<string> = new Set()
  #hasFreed = false

  constructor(view: View) {
    for (const service of view.services.list()) this.note(service.id, service)
  }

  /** Returns whether a published port of the service still has no number, because none was free. */
  isRefused(id: string): boolean {
    return this.#refused.has(id)
  }

  /**
   * Returns true if a published port was freed since the last call and some service is waiting for
   * one.
   */
  takeFreed(): boolean {
    const isFreed = this.#hasFreed && this.#refused.size > 0
    this.#hasFreed = false
    return isFreed
  }

  /**
   * Records the published ports of a service. `service` is undefined if the service was removed.
   * Its ports are then free again.
   */
  note(id: string, service: Service | undefined): void {
    const before = this.#ports.get(id) ?? []
    const ports = service === undefined ? [] : listPorts(service).filter(isTaken).map(keyOf)
    if (service === undefined) this.#refused.delete(id)
    if (before.length + ports.length === 0) return
    for (const key of before) if (this.#owners.get(key) === id) this.#owners.delete(key)
    for (const key of ports) this.#owners.set(key, id)
    if (ports.length === 0) this.#ports.delete(id)
    else this.#ports.set(id, ports)
    this.#hasFreed ||= before.some((key) => !ports.includes(key))
  }

  /**
   * Chooses a number for each published port for which the user has given none. Returns these ports
   * with their numbers. A port is left out if no number is free.
   */
  choose({ id, spec, ports }: Service): readonly PortConfig[] {
    this.#refused.delete(id)
    const kept = [...ports]
    const chosen: PortConfig[] = []
    for (const port of (spec?.endpoint?.ports ?? []).filter(isChosen)) {
      const at = kept.findIndex((each) => isSamePort(each, port))
      const publishedPort = at < 0 ? this.#findFree(port) : kept.splice(at, 1)[0]?.publishedPort
      if (publishedPort === undefined) {
        this.#refused.add(id)
        continue
      }
      chosen.push({ ...port, publishedPort })
      this.#owners.set(keyOf({ ...port, publishedPort }), id)
    }
    return chosen
  }

  #findFree(port: PortConfig): number | undefined {
    for (let publishedPort = CHOSEN_MIN; publishedPort <= CHOSEN_MAX; publishedPort++)
      if (!this.#owners.has(keyOf({ ...port, publishedPort }))) return publishedPort
    return undefined
  }
}

function isTaken(port: PortConfig): boolean {
  return port.publishMode === 'ingress' && port.publishedPort > 0
}

function keyOf({ protocol, publishedPort }: PortConfig): string {
  return `${protocol}/${publishedPort}`
}
