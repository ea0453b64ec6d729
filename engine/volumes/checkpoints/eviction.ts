/** Chooses the checkpoints that give way when a disk is short of room. `histories.ts` deletes them. */
import { MIB } from '../../../lib/amount.ts'

/** The room that exactly these checkpoints share. Bit `n` stands for the checkpoint at place `n`. */
export type Share = { readonly owners: bigint; readonly bytes: number }

/** The checkpoints of one volume. */
export type Stock = {
  /** The oldest comes first. */
  readonly ids: readonly string[]
  readonly shares: readonly Share[]
  /** These never give way. */
  readonly pinned: readonly string[]
  /** These go last, in this order. All others are regular. */
  readonly kept: readonly string[]
}

/** `regular` and `older` spare the newest checkpoint of each volume, on which the next one builds. */
export type Reach = 'regular' | 'older' | 'all'

export type Shortage = {
  readonly bytes: number
  /** Nothing is deleted unless that frees this much in all. */
  readonly bytesMin: number
  readonly reach: Reach
}

type Step = { readonly ids: readonly string[]; readonly bytes: number }

/** No checkpoint is worth less than this, unless less is missing. */
const STEP_BYTES = 8 * MIB

/** Returns the ids to delete from each stock. */
export function planEviction<S extends Stock>(
  stocks: readonly S[],
  { bytes, bytesMin, reach }: Shortage,
): ReadonlyMap<S, readonly string[]> {
  const doomed = new Map<S, readonly string[]>()
  const mostBytes = stocks.reduce(
    (sum, stock) => sum + countFreed(stock, listTiers(stock, reach).flat()),
    0,
  )
  if (mostBytes < bytesMin) return doomed
  let freedBytes = 0
  for (const tiers of [1, 2, 3]) {
    const steps = new Map<S, Step>()
    const renew = (stock: S): void => {
      const candidates = listTiers(stock, reach).slice(0, tiers).flat()
      const step = findStep(stock, doomed.get(stock) ?? [], candidates, Math.min(bytes, STEP_BYTES))
      if (step === undefined) steps.delete(stock)
      else steps.set(stock, step)
    }
    for (const stock of freedBytes < bytes ? stocks : []) renew(stock)
    while (freedBytes < bytes && steps.size > 0) {
      const [stock, step] = [...steps].reduce((a, b) => (isOlder(b[1], a[1]) ? b : a))
      doomed.set(stock, [...(doomed.get(stock) ?? []), ...step.ids])
      freedBytes += step.bytes
      renew(stock)
    }
  }
  return freedBytes < bytesMin ? new Map() : doomed
}

/** No volume loses a checkpoint of a later tier while any volume can free room in an earlier one. */
function listTiers({ ids, pinned, kept }: Stock, reach: Reach): readonly (readonly string[])[] {
  const newest = ids.at(-1)
  const isFree = (id: string): boolean =>
    ids.includes(id) && !pinned.includes(id) && (reach === 'all' || id !== newest)
  const regular = ids.filter((id) => isFree(id) && !kept.includes(id))
  return [
    regular.filter((id) => id !== newest),
    regular.filter((id) => id === newest),
    reach === 'regular' ? [] : kept.filter(isFree),
  ]
}

/** Returns the least important candidates that free this much more. Each of them is needed for that. */
function findStep(
  stock: Stock,
  doomed: readonly string[],
  candidates: readonly string[],
  bytesMin: number,
): Step | undefined {
  const formerBytes = countFreed(stock, doomed)
  const count = (ids: readonly string[]): number =>
    countFreed(stock, [...doomed, ...ids]) - formerBytes
  let ids = candidates.filter((id) => !doomed.includes(id))
  if (count(ids) < bytesMin) return undefined
  for (const spared of ids.toReversed()) {
    const others = ids.filter((id) => id !== spared)
    if (count(others) >= bytesMin) ids = others
  }
  return { ids, bytes: count(ids) }
}

function isOlder(step: Step, other: Step): boolean {
  return (step.ids.at(-1) ?? '') < (other.ids.at(-1) ?? '')
}

function countFreed({ ids, shares }: Stock, doomed: readonly string[]): number {
  const staying = ids.reduce(
    (bits, id, at) => (doomed.includes(id) ? bits : bits | (1n << BigInt(at))),
    0n,
  )
  return shares.reduce((sum, { owners, bytes }) => (owners & staying ? sum : sum + bytes), 0)
}
