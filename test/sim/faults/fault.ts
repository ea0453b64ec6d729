/**
 * Defines a simulator fault, which has an action and a relative frequency. `chaos.ts` decides which
 * faults occur in a run, and when.
 *
 * Also defines the fault classes: the kinds of trouble that docs/contributing/faults.md lists.
 * The simulator counts their occurrences to show what a run has covered. Cases that arise on their
 * own, such as overlapping updates, are counted with `World.reached`.
 */
import type { SeededRandom } from '../../../lib/random.ts'
import type { SimNode } from '../sim-node.ts'
import type { World } from '../world.ts'

type Digit = '1' | '2' | '3' | '4' | '5' | '6' | '7' | '8' | '9'

/**
 * A code such as `N1`. Its letter means network, process, disk, clock, membership, identity, agents,
 * orchestration or, for B, the homes of volumes.
 */
export type FaultClass =
  | `${'N' | 'P' | 'D' | 'C' | 'M' | 'I' | 'A' | 'O'}${Digit}`
  | 'N10'
  | 'M10'
  | 'A10'
  | 'A11'
  | 'A12'
  | `B${'1' | '2' | '3'}`

export const FAULT_CLASSES: readonly FaultClass[] = [
  ...(['N1', 'N2', 'N3', 'N4', 'N5', 'N6', 'N7', 'N8', 'N9', 'N10'] as const),
  ...(['P1', 'P2', 'P3', 'P4', 'P5', 'P6', 'P7'] as const),
  ...(['D1', 'D2', 'D3', 'D4', 'D5', 'D6', 'D7', 'D8', 'D9'] as const),
  ...(['C1', 'C2', 'C3'] as const),
  ...(['M1', 'M2', 'M3', 'M4', 'M5', 'M6', 'M7', 'M8', 'M9', 'M10'] as const),
  ...(['I1', 'I2', 'I3', 'I4', 'I5'] as const),
  ...(['A1', 'A2', 'A3', 'A4', 'A5', 'A6', 'A7', 'A8', 'A9', 'A10', 'A11', 'A12'] as const),
  ...(['O1', 'O2', 'O3', 'O4', 'O5', 'O6', 'O7', 'O8', 'O9'] as const),
  ...(['B1', 'B2', 'B3'] as const),
]

/** The simulated cluster and the functions that a fault uses to change it. */
export type FaultContext = {
  readonly world: World
  readonly random: SeededRandom
  /**
   * Returns whether the run's fault phase is over. After that, a fault must do no further harm. It
   * does not have to undo its effects, because the simulator repairs the nodes.
   */
  readonly isHealed: () => boolean
  /** Runs `work` after `ms` milliseconds, unless the fault phase ends first. */
  readonly later: (ms: number, work: () => void) => void
}

export type Fault = {
  /** Name of the fault in the trace and in the summary. */
  readonly name: string
  /** The fault's categories from docs/contributing/faults.md, for the coverage statistics. */
  readonly classes: readonly FaultClass[]
  /** The relative frequency of this fault. Each seed varies it. */
  readonly weight: number
  /**
   * Injects the fault. Some faults target the given node, and others pick their own. Returns false
   * if the fault cannot be injected right now.
   */
  readonly act: (context: FaultContext, node: SimNode) => boolean
}
