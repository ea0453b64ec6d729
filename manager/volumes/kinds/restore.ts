/** A restore makes the new copy from a backup, while the tasks still run on the present one. */
import { getWantedForm, type Kind, withOtherData, withoutRemains } from './kind.ts'

export const RESTORE: Kind = {
  makes: 'other-data',
  findJob: ({ phase }) => (phase === 'preparing' ? 'restore' : undefined),
  succeed: (moment, ended, operation) =>
    withOtherData(moment, ended, operation, getWantedForm(operation)),
  fail: withoutRemains,
  describe: (_moment, { operation }) => ({ snapshot: operation.snapshot }),
}
