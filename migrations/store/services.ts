/** Writes into the services of an older release what they had by default. */
import type { Change } from '../../manager/store/change.ts'
import type { View } from '../../manager/store/view.ts'

export function migrateServices(_view: View): readonly Change[] {
  return []
}
