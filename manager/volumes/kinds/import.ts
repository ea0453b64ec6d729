/** An import makes the new copy from a folder or an upload, and the volume remembers which. */
import { getWantedForm, type Kind, withOtherData, withoutRemains } from './kind.ts'

export const IMPORT: Kind = {
  makes: 'other-data',
  findJob: ({ phase }) => (phase === 'preparing' ? 'import' : undefined),
  succeed: (moment, ended, operation) => {
    const filled = withOtherData(moment, ended, operation, getWantedForm(operation))
    if (operation.files?.taskId) return filled
    // The stack's files go on naming the folder, whatever fills the volume later.
    return filled.imported?.replacesFolder ? filled : { ...filled, imported: operation.files }
  },
  fail: withoutRemains,
}
