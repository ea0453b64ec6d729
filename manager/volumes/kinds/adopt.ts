/** An adoption has no job. It names files that exist, and the claim after it finds out their form. */
import { type Kind, withOtherData } from './kind.ts'

const UNKNOWN_FORM = { hasSnapshots: false, hasBlockFile: false, baseSnapshot: '' }

export const ADOPT: Kind = {
  makes: 'other-data',
  findJob: () => undefined,
  succeed: (moment, ended, operation) => withOtherData(moment, ended, operation, UNKNOWN_FORM),
  fail: (_moment, ended) => ended,
}
