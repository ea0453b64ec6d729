/** A promotion makes the new copy from a standby's snapshot, and states how much is lost. */
import { isNodeUp } from '../../model/volumes/homes.ts'
import { getLossMs, getUnsyncedMs, isWritingBound } from '../../model/volumes/loss.ts'
import { getStandby } from '../../model/volumes/promotion.ts'
import { type Kind, withOtherData, withoutRemains } from './kind.ts'

export const PROMOTE: Kind = {
  makes: 'other-data',
  findJob: ({ phase }) => (phase === 'preparing' ? 'promote' : undefined),
  succeed: (moment, ended, operation) => {
    const { nodeId, snapshot, wantsBlockFile: hasBlockFile } = operation
    const baseSnapshot = hasBlockFile ? '' : snapshot
    const form = { hasSnapshots: !hasBlockFile, hasBlockFile, baseSnapshot }
    return withOtherData(moment, ended, operation, form, getStandby(ended, nodeId))
  },
  fail: withoutRemains,
  describe: (moment, member, error) => {
    const { view } = moment
    const { nodeId, cause, ageMs, usesMirror } = member.operation
    const standby = getStandby(member, nodeId)
    return {
      // Unless they were fenced before, the tasks have written on since the operation began.
      ageMs:
        cause === 'request' && error === ''
          ? Math.max(ageMs, getLossMs(view, member, standby, moment))
          : ageMs,
      unsyncedMs: usesMirror ? getUnsyncedMs(view, member) : 0,
      // A task without a fence may write on at a home that is only cut off.
      isBound: usesMirror || isNodeUp(view, member.nodeId) || isWritingBound(view, member, standby),
    }
  },
}
