/** What the leader and the program that deploys a commit (`cli/git/main.ts`) tell each other. */

export type CommitOrder = {
  /** The path of a socket that serves the API with the rights of the following's owner. */
  readonly socket: string
  /** One with the rights of the token that stored the settings, if that is not the owner. */
  readonly buildSocket?: string | undefined
  /** The folder with the commit's files. */
  readonly root: string
  readonly stack: string
  readonly files: readonly string[]
  readonly profiles: readonly string[]
  readonly variableFiles: readonly string[]
  readonly variables: readonly (readonly [string, string])[]
  readonly prune: boolean
  readonly missing: readonly MissingPath[]
}

/** A submodule or a file in Git LFS that is not fetched, or a link that was removed. */
export type MissingPath = {
  /** The path from the root. */
  readonly path: string
  readonly isFolder: boolean
  /** Whether it is known that it cannot be had. */
  readonly isTried: boolean
}

export type CommitNeeds = {
  /** Positions in the order's `missing`. */
  readonly indexes: readonly number[]
  /** Whether the stack can do without them: they are in a build context, but no Dockerfile names them. */
  readonly isOptional: boolean
}

/** Files are missing. The last line of the output is a `CommitNeeds`, and the program is run again. */
export const EXIT_INCOMPLETE = 66
/** The commit cannot be deployed. */
export const EXIT_REFUSED = 65
/** A registry or the leader did not answer, so a later attempt may succeed. */
export const EXIT_UNAVAILABLE = 75
