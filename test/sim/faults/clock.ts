/**
 * Clock faults (class C): the wall clock of a node jumps by seconds to days in either direction,
 * once or repeatedly, and clocks of nodes run at different speeds.
 */
import { DAY_MS } from '../../../lib/clock.ts'
import type { SimNode } from '../sim-node.ts'
import type { Fault, FaultContext } from './fault.ts'
import { age } from './identity.ts'

/**
 * The base-10 logarithm of the longest clock jump in seconds, which is almost five days. Jumps are
 * drawn log-uniformly, from one second upwards.
 */
const JUMP_DECADES = 5.6
/**
 * The maximum drift of a clock, as a fraction of its speed. tsswarm's design assumes that working
 * clocks drift less than this.
 */
const DRIFT_MAX = 0.1

export const clockFaults: readonly Fault[] = [
  { name: 'clock jumps', classes: ['C1'], weight: 1, act: jump },
  { name: 'clock drifts', classes: ['C2'], weight: 1, act: drift },
  { name: 'clock strobes', classes: ['C3'], weight: 0.5, act: strobe },
  { name: 'certificate from a wrong clock', classes: ['C1'], weight: 1, act: signWrong },
]

function jump(context: FaultContext, node: SimNode): boolean {
  setWrong(context, node, drawJumpMs(context))
  return true
}

/** Makes the wall clock of a node show a wrong time for a while. */
function setWrong(context: FaultContext, node: SimNode, offsetMs: number): void {
  node.wallOffsetMs = offsetMs
  context.later(2_000 + context.random.integer(40_000), () => {
    node.wallOffsetMs = 0
  })
}

function drift({ random }: FaultContext, node: SimNode): boolean {
  node.setClockSpeed(1 + (random.fraction() * 2 - 1) * DRIFT_MAX)
  return true
}

/** Switches the node's clock between the right and a wrong time, several times a second. */
function strobe(context: FaultContext, node: SimNode): boolean {
  const offsetMs = drawJumpMs(context)
  let left = 10 + context.random.integer(40)
  const again = (): void => {
    left--
    node.wallOffsetMs = left % 2 === 0 ? 0 : offsetMs
    if (left > 0) context.later(50 + context.random.integer(300), again)
  }
  again()
  return true
}

/**
 * Shifts the clock of the leader, or of every manager, by days while a node needs a new
 * certificate.
 */
function signWrong(context: FaultContext, node: SimNode): boolean {
  const { world, random } = context
  const leader = world.findLeader()
  if (leader === undefined || leader === node || !age(context, node)) return false
  // The wrong clock is usually ahead. A certificate that is signed with it is then not yet valid
  // for nodes with the correct time.
  const sizeMs = DAY_MS + random.integer(4 * DAY_MS)
  const offsetMs = random.integer(4) > 0 ? sizeMs : eitherWay(context, sizeMs)
  // Any manager can sign a node's certificate, so a wrong clock on the leader alone may have no
  // effect. In half of the cases, the clocks of all managers are therefore shifted.
  const others = random.integer(2) === 0 ? [...world.nodes.values()] : []
  for (const signer of new Set([leader, ...others.filter(({ manager }) => manager !== undefined)]))
    setWrong(context, signer, offsetMs)
  return true
}

/**
 * Returns a random clock jump in milliseconds, negative for a jump backwards. Backward jumps are
 * limited, because managers sign certificates with this clock.
 */
function drawJumpMs(context: FaultContext): number {
  const decades = context.random.fraction() * JUMP_DECADES
  return eitherWay(context, Math.min(5 * DAY_MS, Math.round(1_000 * 10 ** decades)))
}

/**
 * Returns a clock jump of this size in a random direction. Backward jumps are limited to half the
 * lifetime of certificates. After a longer one, a cluster's only manager could issue itself a
 * certificate that is already expired in real time, and that would be refused once the clock is
 * corrected (docs/certificates.md).
 */
function eitherWay({ world, random }: FaultContext, sizeMs: number): number {
  if (random.integer(2) === 0) return sizeMs
  return -Math.min(sizeMs, world.rates.certLifeMs / 2 - 1)
}
