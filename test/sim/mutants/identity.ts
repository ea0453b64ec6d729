/**
 * Mutants (deliberately planted bugs) in certificate handling: lifetimes under clock skew, and
 * trusted roots.
 */
import type { Mutant } from './mutant.ts'

export const identityMutants: readonly Mutant[] = [
  {
    name: 'certificate-from-the-future',
    file: 'manager/ca/certificate-life.ts',
    search: 'export const BACKDATE_MS: number = 3_650 * DAY_MS\n',
    replacement: 'export const BACKDATE_MS: number = 3_600_000\n',
    caughtBy: 'L6',
    why: 'certificates from a manager with a fast clock are refused for days',
  },
  {
    name: 'root-without-those-away',
    file: 'manager/ca/root-rotation.ts',
    search: 'if (!isCertifiedBy(node, next)) return NOTHING',
    replacement: "if (node.status?.state === 'ready' && !isCertifiedBy(node, next)) return NOTHING",
    caughtBy: 'L6',
    why: 'a node that was down during a root rotation is refused for ever',
  },
  {
    name: 'next-root-alone',
    file: 'manager/model/keys/root-ca.ts',
    search: 'return next === undefined\n    ? certificatePem',
    replacement: 'return true\n    ? (next ?? { certificatePem }).certificatePem',
    caughtBy: 'L6',
    why: 'nodes with new certificates refuse those with old ones',
  },
]
