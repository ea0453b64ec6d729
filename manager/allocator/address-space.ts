/**
 * AddressSpace tracks which addresses of a network are in use. It numbers the addresses of all IPv4
 * subnets in a row, and calls such a number a place. Each search for a free place starts after the
 * last assigned one, so that a freed address is not reused right away (see docs/overlay.md).
 *
 * A dual-stack network has one IPv4 subnet, and an object has the same place in its IPv6 subnet.
 */
import {
  addressAt,
  findAddress,
  findSubnet,
  formatAddress,
  getSubnet,
  isInSubnet,
  type Subnet,
  withoutPrefixLength,
} from '../../lib/cidr.ts'
import type { IpamConfig } from '../../proto/gen/specs.ts'

/** A subnet, and the place of its first address. */
type Block = { readonly subnet: Subnet; readonly start: number }

export class AddressSpace {
  #blocks: readonly Block[] = []
  /** The lowest and the highest assignable place. */
  #first = 0
  #last = 0
  /** The places between those that are never assigned, such as the gateway's. */
  #reserved: ReadonlySet<number> = new Set()
  /**
   * The number of owners of each used place. An address can briefly have two owners when it moves
   * between objects. The new owner may be recorded before the old one is removed.
   */
  readonly #taken: Map<number, number> = new Map()
  #lastAssigned: number

  constructor(ipam: readonly IpamConfig[]) {
    this.setSubnets(ipam)
    this.#lastAssigned = this.#first - 1
  }

  /** Subnets are only ever appended, so all places stay the same. */
  setSubnets(ipam: readonly IpamConfig[]): void {
    const blocks: Block[] = []
    const ends: number[] = []
    let end = 0
    for (const subnet of ipam.map((config) => getSubnet(config.subnet))) {
      blocks.push({ subnet, start: subnet.address.bits === 32 ? end : 0 })
      if (subnet.address.bits !== 32) continue
      // The first address of a subnet is the network address, and the last one is the broadcast
      // address. Neither can be assigned.
      ends.push(end, end + countAddresses(subnet) - 1)
      end += countAddresses(subnet)
    }
    this.#blocks = blocks
    const range = findSubnet(ipam[0]?.range ?? '')
    const start = (range && this.#findPlace([formatAddress(range.address)])) ?? 0
    this.#first = Math.max(start, 1)
    this.#last = Math.min(range ? start + countAddresses(range) - 1 : end, end - 2)
    const named = ipam
      .flatMap(({ gateway, auxiliary }) => [gateway, ...auxiliary.values()])
      .flatMap((address) => this.#findPlace([address]) ?? [])
    this.#reserved = new Set(
      [...ends, ...named].filter((place) => place >= this.#first && place <= this.#last),
    )
  }

  /**
   * Marks the addresses of an object as used. An address may include its prefix length, as in
   * 10.0.1.2/24.
   */
  hold(addresses: readonly string[]): void {
    const place = this.#findPlace(addresses)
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
    const place = this.#findPlace(addresses)
    if (place === undefined) return
    const count = (this.#taken.get(place) ?? 0) - 1
    if (count > 0) this.#taken.set(place, count)
    else this.#taken.delete(place)
  }

  get isFull(): boolean {
    return this.#findNext() === undefined
  }

  /**
   * Returns a free address of each family, in the form 10.0.1.2/24. Returns undefined if no address
   * is free.
   */
  findFree(): readonly string[] | undefined {
    const place = this.#findNext()
    if (place === undefined) return undefined
    this.#lastAssigned = place
    return this.#format(place)
  }

  /**
   * Returns the first free IPv4 address in the list `wanted`, or undefined if all are taken. On a
   * dual-stack network, the result also holds the IPv6 address at the same place.
   */
  findFreeOf(wanted: readonly string[]): readonly string[] | undefined {
    for (const address of wanted) {
      const place = this.#findPlace([address])
      if (place !== undefined && !this.#taken.has(place)) return this.#format(place)
    }
    return undefined
  }

  #findNext(): number | undefined {
    const count = this.#last - this.#first + 1
    for (let step = 1; step <= count; step++) {
      const place = this.#first + ((this.#lastAssigned - this.#first + step) % count)
      if (!this.#taken.has(place) && !this.#reserved.has(place)) return place
    }
    return undefined
  }

  #format(place: number): readonly string[] {
    return this.#blocks
      .filter(({ subnet, start }) => place >= start && place < start + countAddresses(subnet))
      .map(
        ({ subnet, start }) =>
          `${formatAddress(addressAt(subnet, place - start))}/${subnet.prefixLength}`,
      )
  }

  #findPlace([first = '']: readonly string[]): number | undefined {
    const address = findAddress(withoutPrefixLength(first))
    const block = address && this.#blocks.find(({ subnet }) => isInSubnet(address, subnet))
    return block && block.start + Number(address.value - block.subnet.address.value)
  }
}

function countAddresses({ address, prefixLength }: Subnet): number {
  return 2 ** (address.bits - prefixLength)
}
