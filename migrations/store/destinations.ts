/** Ends the log lines that destinations got without having asked for them. */
import type { Change } from '../../manager/store/change.ts'
import type { View } from '../../manager/store/view.ts'

/** Only ntfy had none by default, so only there the stored value proves a request. */
export function endDefaultLogs(view: View): readonly Change[] {
  return [...view.destinations.list()].flatMap(({ spec, ...destination }): readonly Change[] => {
    if (!spec?.getsLogs || spec.type === 'ntfy') return []
    const object = { ...destination, spec: { ...spec, getsLogs: false } }
    return [{ kind: 'update', table: 'destinations', object }]
  })
}
