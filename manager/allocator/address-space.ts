/**
 * AddressSpace tracks which addresses of a network are in use. It stores each address as an offset
 * from the start of the subnet. Each search for a free offset starts after the last assigned one,
 * so that a freed address is not reused right away (see docs/overlay.md).
 *
 * On a dual-stack network, an object's IPv4 and IPv6 addresses have the same offset.
 */
import { defined } from '../../lib/assert.ts'
import {
  addressAt,
  findAddress,
  findSubnet,
  formatAddress,
  type Subnet,
  withoutPrefixLength,
} from '../../lib/cidr.ts'
import type { IpamConfig } from '../../proto/gen/specs.ts'

export class AddressSpace {
  /** The subnets of the network. The IPv4 subnet comes first. */
  readonly #subnets: readonly Subnet[]
  /** The lowest assignable address, as an offset from the start of the subnet. */
  readonly #first: number
  readonly #last: number
  /**
   * Reserved addresses that are never assigned, such as the gateway, as offsets from the start of
   * the subnet.
   */
  readonly #reserved: ReadonlySet<number>
  /**
   * The number of owners of each used address, keyed by the address's offset in the subnet. An
   * address can briefly have two owners when it moves between objects. The new owner may be
   * recorded before the old one is removed.
   */
  readonly #taken: Map<number, number> = new Map()
  #lastAssigned: number

  constructor(ipam: readonly IpamConfig[]) {
    this.#subnets = ipam.map(({ subnet }) => defined(findSubnet(subnet), `"${subnet}" is a subnet`))
    const [config] = ipam
    const subnet = defined(this.#subnets[0], 'a network has a subnet')
    const range = findSubnet(config?.range ?? '') ?? subnet
    const start = Number(range.address.value - subnet.address.value)
    const end = start + 2 ** (32 - range.prefixLength) - 1
    // The first address of a subnet is the network address, and the last one is the broadcast
    // address. Neither can be assigned.
    this.#first = Math.max(start, 1)
    this.#last = Math.min(end, 2 ** (32 - subnet.prefixLength) - 2)
    this.#reserved = new Set(ipam.flatMap((each) => this.#listReserved(each)))
    this.#lastAssigned = this.#first - 1
  }

  /**
   * Marks the addresses of an object as used. An address may include its prefix length, as in
   * 10.0.1.2/24.
   */
  hold(addresses: readonly string[]): void {
    const place = this.#findOffset(addresses)
    if (place === undefined) return
    this.#taken.set(place, (this.#taken.get(place) ?? 0) + 1)
  }

  /**
   * Makes the next search for a free address start after the highest address in use. A new leader
   * calls this method, because it does not know which addresses were freed recently. Skipping ahead
   * makes their early reuse less likely.
   */
  skipTaken(): void {
    for (const place of this.#taken.keys()) this.#lastAssigned = Math.max(this.#lastAssigned, place)
  }

  release(addresses: readonly string[]): void {
    const place = this.#findOffset(addresses)
    if (place === undefined) return
    const count = (this.#taken.get(place) ?? 0) - 1
    if (count > 0) this.#taken.set(place, count)
    else this.#taken.delete(place)
  }

  countFree(): number {
    return this.#last - this.#first + 1 - this.#taken.size - this.#reserved.size
  }

  /**
   * Returns a free address in each subnet of the network, in the form 10.0.1.2/24. Returns
   * undefined if no address is free.
   */
  findFree(): readonly string[] | undefined {
    const count = this.#last - this.#first + 1
    if (this.#taken.size >= count) return undefined
    for (let step = 1; step <= count; step++) {
      const place = this.#first + ((this.#lastAssigned - this.#first + step) % count)
      if (this.#taken.has(place) || this.#reserved.has(place)) continue
      this.#lastAssigned = place
      return this.#format(place)
    }
    return undefined
  }

  /**
   * Returns the first free IPv4 address in the list `wanted`, or undefined if all are taken. On a
   * dual-stack network, the result also holds the IPv6 address at the same offset in its subnet.
   */
  findFreeOf(wanted: readonly string[]): readonly string[] | undefined {
    for (const address of wanted) {
      const place = this.#findOffset([address])
      if (place !== undefined && !this.#taken.has(place)) return this.#format(place)
    }
    return undefined
  }

  #format(place: number): readonly string[] {
    return this.#subnets.map(
      (subnet) => `${formatAddress(addressAt(subnet, place))}/${subnet.prefixLength}`,
    )
  }

  #findOffset([first = '']: readonly string[]): number | undefined {
    const address = findAddress(withoutPrefixLength(first))
    const subnet = this.#subnets.find((each) => each.address.bits === address?.bits)
    if (address === undefined || subnet === undefined) return undefined
    const place = Number(address.value - subnet.address.value)
    return place > 0 && place < 2 ** 32 ? place : undefined
  }

  #listReserved({ gateway, auxiliary }: IpamConfig): readonly number[] {
    return [gateway, ...auxiliary.values()]
      .map((address) => this.#findOffset([address]))
      .filter((place) => place !== undefined)
  }
}
