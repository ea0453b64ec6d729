/** The form of one step of the control loop in `volumes.ts`. `steps.ts` lists them. */
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import type { Round } from '../store/round.ts'
import type { ListedCopy } from './copy-index.ts'

export type StepResult = {
  /** The volumes as they should be. Those that equal the stored ones cause no change. */
  readonly volumes?: readonly SwarmVolume[]
  /** The cluster time at which the step must run again. */
  readonly nextMs?: number | undefined
  /** Why something that is due cannot begin. The text must not change with the time. */
  readonly hindrance?: string | undefined
}

/** `listed` are the copies that the nodes have under the volume's name. */
export type Step = (round: Round, volume: SwarmVolume, listed: readonly ListedCopy[]) => StepResult

/** What handlers and the control loop both have. */
export type Moment = Pick<Round, 'view' | 'now' | 'wallMs' | 'random'>
