/** An adoption has no job. It names files that exist, and the claim after it finds out their form. */
import { describeOtherCode } from '../../model/volumes/doubt.ts'
import { type Kind, withOtherData } from './kind.ts'

const UNKNOWN_FORM = { hasSnapshots: false, hasBlockFile: false, baseSnapshot: '' }

export const ADOPT: Kind = {
  makes: 'other-data',
  findJob: () => undefined,
  succeed: (moment, ended, operation) => {
    const { nodeId, claim } = operation
    // A user who chooses between copies has not been told about their code.
    const isSame = nodeId === ended.nodeId && claim?.mode === 'existing' && !claim.fromEpoch
    const restoredCode = isSame && describeOtherCode(moment.view, ended) ? '' : ended.restoredCode
    return withOtherData(moment, { ...ended, restoredCode }, operation, UNKNOWN_FORM)
  },
  fail: (_moment, ended) => ended,
}
