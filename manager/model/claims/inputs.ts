/**
 * Derives the authors of what a stack stores for its deployments, for the table of claims
 * (`table.ts`). `requests/stack-settings/authors.ts` checks deployments with their rights.
 */
import type { StackDeploy } from '../../../proto/gen/control.ts'
import type { StoredVariable } from '../../../proto/gen/stack-settings.ts'
import type { View } from '../../store/view.ts'
import {
  fileOf,
  keyOf,
  listLimited,
  readFilesAuthor,
  readWriters,
  toEnvWriters,
  type Writer,
} from '../stack-settings/writers.ts'
import { listRevisions } from '../stacks.ts'

/** An administrator's input has no claim of this kind, because no rights limit it. */
export type InputClaim = Writer & {
  readonly kind: 'variables' | 'file' | 'branch' | 'route' | 'revision'
  /** The keys of the variables, or the name of the route or service. */
  readonly keys: readonly string[]
}

export type Variables = {
  /** It is 0 if none is stored. A deployment names it, so that the leader finds the writers. */
  readonly revision: number
  readonly variables: readonly (StoredVariable & { readonly writers: readonly Writer[] })[]
  /** The variables that tokens have removed. */
  readonly removed: readonly {
    readonly file: string
    readonly name: string
    readonly writers: readonly Writer[]
  }[]
}

/** Returns the variables for a deployment, each with the tokens whose rights it keeps. */
export function readVariables(view: View, stack: string): Variables {
  const [{ revisions = [] } = {}] = view.stackSettings.by('stack', stack)
  const writers = readWriters(view, revisions)
  const { number: revision = 0, variables = [] } = revisions[0] ?? {}
  const present = new Set(variables.map(keyOf))
  const removed = [...writers]
    .filter(([key]) => !present.has(key))
    .map(([key, writers]) => ({
      file: fileOf(key),
      name: key.slice(key.lastIndexOf(':') + 1),
      writers,
    }))
  return {
    revision,
    removed,
    variables: variables.map((each) => ({ ...each, writers: writers.get(keyOf(each)) ?? [] })),
  }
}

/** Returns the callers with limited rights whose stored inputs a deployment was made with. */
export function listInputClaims(
  view: View,
  { name, envRevision, repeatsFile, commitRunId }: StackDeploy,
): readonly InputClaim[] {
  const [{ revisions: all = [] } = {}] = view.stackSettings.by('stack', name)
  // A deployment without variables is accepted only if somebody has removed them all.
  const revisions = all.filter(({ number }) => envRevision === 0 || number <= (envRevision ?? 0))
  const variables = revisions[0]?.variables ?? []
  const keys = variables.map(keyOf)
  const ofVariables = toEnvWriters(variables, readWriters(view, revisions)).limited.map(
    ({ positions, removed, ...writer }): InputClaim => ({
      ...writer,
      kind: 'variables',
      keys: [
        ...positions.flatMap((at) => keys[at] ?? []),
        ...removed.map((key) => `removed ${key}`),
      ],
    }),
  )
  const [stack] = repeatsFile ? listRevisions(view, name) : []
  const [branch] = commitRunId === '' ? [] : view.branches.by('stack', name)
  return [
    ...ofVariables,
    ...toClaims('file', stack && readFilesAuthor(view, stack)),
    ...toClaims('branch', branch?.settingsAuthor),
  ]
}

export function toClaims(
  kind: InputClaim['kind'],
  writer: Writer | undefined,
  ...keys: readonly string[]
): readonly InputClaim[] {
  return (writer ? listLimited(writer) : []).map((each) => ({ ...each, kind, keys }))
}
