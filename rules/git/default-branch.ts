/** Names the branch that a stack follows if its user names none (docs/deploy-from-git.md). */

/** Stands for `main`, or else the repository's own HEAD. */
export const DEFAULT_BRANCH = 'HEAD'
/** The default prefers this branch. Stored settings may name it in place of the default. */
export const FORMER_DEFAULT_BRANCH = 'main'
