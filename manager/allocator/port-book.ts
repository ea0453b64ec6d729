/**
 * PortBook records which service publishes which port on the ingress network. If the user specifies
 * only the target port, PortBook assigns a published port from 30000 upward, as Docker Swarm does.
 * The service keeps the assigned port as long as the target port stays the same.
 */
import type { Service } from '../../proto/gen/objects.ts'
import type { PortConfig } from '../../proto/gen/types.ts'
import { DYNAMIC_PORT_MAX, DYNAMIC_PORT_MIN } from '../model/access/shares.ts'
import { isAutoAssigned, isSamePort, listPorts } from '../model/networks.ts'
import type { View } from '../store/view.ts'

export class PortBook {
  /** Maps each published port, such as `tcp/80`, to the ID of the service that publishes it. */
  readonly #owners: Map<string, string> = new Map()
  /** Maps each service ID to the service's published ports, such as `tcp/80`. */
  readonly #ports: Map<string, readonly string[]> = new Map()
  /**
   * The IDs of services that are waiting for a published port because all port numbers were taken.
   */
  readonly #refused: Set<string> = new Set()
  #hasFreed = false

  constructor(view: View) {
    for (const service of view.services.list()) this.note(service.id, service)
  }

  /**
   * Returns whether the service is waiting for a published port because all port numbers were
   * taken.
   */
  isRefused(id: string): boolean {
    return this.#refused.has(id)
  }

  /** Returns true if a service is waiting for a port and any port was freed since the last call. */
  takeFreed(): boolean {
    const isFreed = this.#hasFreed && this.#refused.size > 0
    this.#hasFreed = false
    return isFreed
  }

  /**
   * Records the published ports of a service. Pass undefined as `service` after a removal to free
   * its ports.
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
    this.#hasFreed ||= before.some((key) => this.#owners.get(key) !== id)
  }

  /**
   * Assigns a number to each published port that has none in the spec. Returns these ports, except
   * those for which none was free.
   */
  choose({ id, spec, ports }: Service): readonly PortConfig[] {
    this.#refused.delete(id)
    const kept = [...ports]
    const chosen: PortConfig[] = []
    const searched = new Map<string, number>()
    for (const port of (spec?.endpoint?.ports ?? []).filter(isAutoAssigned)) {
      const at = kept.findIndex((each) => isSamePort(each, port))
      const publishedPort =
        at < 0 ? this.#findFree(port, searched) : kept.splice(at, 1)[0]?.publishedPort
      if (publishedPort === undefined) {
        this.#refused.add(id)
        continue
      }
      chosen.push({ ...port, publishedPort })
      this.#owners.set(keyOf({ ...port, publishedPort }), id)
    }
    return chosen
  }

  /** `searched` has the number for each protocol below which no port is free. */
  #findFree(port: PortConfig, searched: Map<string, number>): number | undefined {
    let publishedPort = searched.get(port.protocol) ?? DYNAMIC_PORT_MIN
    while (this.#owners.has(keyOf({ ...port, publishedPort }))) publishedPort++
    searched.set(port.protocol, publishedPort)
    return publishedPort <= DYNAMIC_PORT_MAX ? publishedPort : undefined
  }
}

function isTaken(port: PortConfig): boolean {
  return port.publishMode === 'ingress' && port.publishedPort > 0
}

function keyOf({ protocol, publishedPort }: PortConfig): string {
  return `${protocol}/${publishedPort}`
}
