/**
 * Derives a volume's one state from its stored fields (docs/contributing/volumes.md). The control
 * loop takes the steps that the state allows, and `volume status` shows it.
 */
import type { SwarmVolume, VolumeOperation } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { isHomeLost } from './homes.ts'

export type HomeState = 'new' | 'home-lost' | 'claiming' | 'opening' | 'ready'

export type VolumeState =
  | { readonly kind: 'operating'; readonly operation: VolumeOperation }
  /** An operation can end the search. */
  | { readonly kind: 'searching'; readonly operation: VolumeOperation | undefined }
  | { readonly kind: 'forgotten' | 'needs-restore' | 'restore-due' | HomeState }

export type StateKind = VolumeState['kind']

/** Returns the first state that applies, so each combination of the fields has one. */
export function getVolumeState(view: View, volume: SwarmVolume): VolumeState {
  const { operation } = volume
  if (volume.isForgotten) return { kind: 'forgotten' }
  if (volume.search !== undefined) return { kind: 'searching', operation }
  if (operation !== undefined) return { kind: 'operating', operation }
  if (volume.needsRestore) return { kind: 'needs-restore' }
  return { kind: volume.isRestoreDue ? 'restore-due' : getHomeState(view, volume) }
}

/** Returns the state that the volume has if nothing else is under way or awaited. */
export function getHomeState(view: View, volume: SwarmVolume): HomeState {
  if (volume.nodeId === '') return 'new'
  if (isHomeLost(view, volume)) return 'home-lost'
  if (volume.claim !== undefined) return 'claiming'
  return volume.isOpening ? 'opening' : 'ready'
}
