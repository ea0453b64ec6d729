/**
 * Checks a deployment with the rights of everybody who has written one of its stored variables, or
 * the stored file that it repeats (docs/stack-settings.md). The leader gets finished specs and cannot
 * tell where a value went. So each author needs the rights for everything that the deployment changes.
 */
import { isEqual } from '../../../lib/equal.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { newValueHider } from '../../../lib/stack/stored-env.ts'
import type { StackDeploy } from '../../../proto/gen/control.ts'
import { emptyStackSettings } from '../../../proto/gen/stack-settings.ts'
import {
  ADMIN,
  type ApiCaller,
  getCaller,
  isExpired,
  isScoped,
  NOBODY,
} from '../../model/access/access.ts'
import { includesStack } from '../../model/access/stack-patterns.ts'
import { withStackRoutes } from '../../model/stack-settings/route-labels.ts'
import { listStoredValues, readSettings } from '../../model/stack-settings/settings.ts'
import {
  keyOf,
  listLimited,
  readFilesAuthor,
  readWriters,
  toEnvWriters,
  type Writer,
} from '../../model/stack-settings/writers.ts'
import { listRevisions } from '../../model/stacks.ts'
import type { Change } from '../../store/change.ts'
import { Draft } from '../../store/draft.ts'
import type { HandlerContext } from '../../store/handler.ts'
import type { View } from '../../store/view.ts'
import { checkInfluence, isDependentRestart } from '../restricted-write.ts'

const KEYS_SHOWN_MAX = 10

/** The author of the stored file has no keys. */
type Author = Writer & { readonly keys: readonly string[] }

/** Returns the callers with limited rights whose stored inputs a deployment was made with. */
export function listAuthors(
  view: View,
  { name, envRevision = 0, repeatsFile }: StackDeploy,
): readonly Author[] {
  const revisions = readSettings(view, name).revisions.filter(({ number }) => number <= envRevision)
  const variables = revisions[0]?.variables ?? []
  const keys = variables.map(keyOf)
  const ofVariables = toEnvWriters(variables, readWriters(view, revisions)).limited.map(
    ({ positions, ...writer }) => ({ ...writer, keys: positions.flatMap((at) => keys[at] ?? []) }),
  )
  const [stack] = repeatsFile ? listRevisions(view, name) : []
  const ofFile = stack === undefined ? [] : listLimited(readFilesAuthor(view, stack))
  return [...ofVariables, ...ofFile.map((writer) => ({ ...writer, keys: [] }))]
}

/** Throws SwarmError `permission-denied` if the author of an input may not make these changes. */
export function checkAuthors(
  view: View,
  stackDeploy: StackDeploy,
  all: readonly Change[],
  { identity, wallMs }: HandlerContext,
): void {
  // The sender's own rights are checked anyway.
  const authors = listAuthors(view, stackDeploy).filter(
    ({ tokenId, narrowedTo }) =>
      tokenId !== identity?.tokenId || narrowedTo !== identity.narrowedTo,
  )
  if (authors.length === 0) return
  const stack = stackDeploy.name
  const changes = all.flatMap((change) => toInfluenced(view, change))
  const draft = new Draft(view)
  draft.apply(changes)
  const body = { kind: 'stackDeploy', stackDeploy } as const
  for (const author of authors) {
    const rights = findRights(view, author, stack, wallMs)
    if (rights?.isAdmin) continue
    const former = { ...NOBODY, name: author.name, role: 'none', stacks: [stack] }
    // A role says which requests a caller may send, and the author sends none here.
    const caller = { ...(rights ?? former), allowed: ADMIN.allowed }
    try {
      checkInfluence({ caller, before: view, after: draft.view, body }, changes)
    } catch (error) {
      if (!(error instanceof SwarmError)) throw error
      const cause = newValueHider(listStoredValues(view, stack))(error.message)
      throw new SwarmError(
        'permission-denied',
        formatRefusal(stack, author, rights === undefined, cause),
      )
    }
  }
}

/** Returns the part of a change that an input can have caused. */
function toInfluenced(view: View, change: Change): readonly Change[] {
  if (change.table !== 'services' || change.kind === 'remove') return [change]
  const [was, is] = [view.services.get(change.object.id)?.spec, change.object.spec]
  if (is === undefined || isEqual(was, is) || (was && isDependentRestart(was, is))) return []
  // The remembered routes were checked for whoever stored them.
  const spec = withStackRoutes(view, emptyStackSettings, is)
  return [{ ...change, object: { ...change.object, spec } }]
}

/** Returns an author's present rights, or undefined if the token is gone or has lost the stack. */
function findRights(
  view: View,
  author: Writer,
  stack: string,
  wallMs: number,
): ApiCaller | undefined {
  const token = view.tokens.get(author.tokenId)
  if (author.tokenId !== '' && (token === undefined || isExpired(token, wallMs))) return undefined
  const caller = getCaller(view, author, wallMs)
  return !isScoped(caller) || includesStack(caller.stacks, stack) ? caller : undefined
}

function formatRefusal(
  stack: string,
  { name, keys }: Author,
  isGone: boolean,
  cause: string,
): string {
  const others = keys.length - KEYS_SHOWN_MAX
  const shown = `${keys.slice(0, KEYS_SHOWN_MAX).join(', ')}${others > 0 ? ` and ${others} more` : ''}`
  const gone = isGone ? ', which no longer has access and counts as having no grants' : ''
  if (keys.length === 0)
    return `the stored file of stack ${stack} is from token ${name}${gone}, and keeps its rights: ${cause}. An administrator who reads the file and deploys it with "tsswarm stack deploy" or the editor becomes its author`
  return `stack ${stack} has stored variables (${shown}) from token ${name}${gone}, and they keep its rights: ${cause}. An administrator who sets the values with "tsswarm stack env update ${stack} NAME=VALUE" becomes their author`
}
