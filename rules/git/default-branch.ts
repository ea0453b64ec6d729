/** Names the branch that a stack follows if its user names none (docs/deploy-from-git.md). */

/** Stands for `main`, or else the repository's own HEAD. Leaders know it since cluster version 6. */
export const DEFAULT_BRANCH = 'HEAD'
/** Earlier versions followed this branch instead. */
export const FORMER_DEFAULT_BRANCH = 'main'
