/** Makes the revisions of a stack's stored variables. No message here contains a value. */

import { cleanPath, isAbsolute } from '../../../lib/compose/host-path.ts'
import { isEqual } from '../../../lib/equal.ts'
import { refusal } from '../../../lib/errors.ts'
import type {
  EnvEdit,
  EnvRollback,
  StackSettings,
  StoredVariable,
} from '../../../proto/gen/stack-settings.ts'
import { ADMIN } from '../../model/access/access.ts'
import { findBranch } from '../../model/following/branches.ts'
import { limitChanges } from '../../model/history/changes.ts'
import {
  fileOf,
  getSender,
  keyOf,
  listLimited,
  OTHER_KEYS,
  readWriters,
  toEnvWriters,
  toValues,
  type Writers,
} from '../../model/stack-settings/writers.ts'
import { listStackServices } from '../../model/stacks.ts'
import type { HandlerContext } from '../../store/handler.ts'
import type { View } from '../../store/view.ts'

/** All revisions are in one object, which must fit into a log entry. */
const REVISIONS_MAX = 10
const VARIABLES_MAX = 500
const BYTES_MAX = 64 * 1024
const NAME = /^[\p{L}\p{N}_.[\]-]{1,255}$/u
/** These would choose files on the computer of whoever deploys next. */
const LOCAL_NAMES = ['COMPOSE_FILE', 'COMPOSE_PATH_SEPARATOR']
const FILE = /^[^\p{Cc}\\]{1,255}$/u

export function withEnvEdit(
  view: View,
  settings: StackSettings,
  edit: EnvEdit,
  context: HandlerContext,
): StackSettings {
  const { stack, revisions } = settings
  const { number = 0, variables: before = [] } = revisions[0] ?? {}
  if ((edit.expectedRevision ?? number) !== number)
    throw refusal(
      `the variables of stack ${stack} have revision ${number}, not ${edit.expectedRevision}: somebody else has changed them in the meantime`,
      'aborted',
    )
  const file = cleanPath(edit.file)
  if (!FILE.test(file) || isAbsolute(file) || file === '.')
    throw refusal(
      'invalid name of the env file: write its path from the folder of the Compose file, such as .env or db/prod.env',
    )
  // A line of a key that was pasted by mistake must not be repeated.
  if (![...edit.values.keys(), ...edit.remove].every((name) => NAME.test(name)))
    throw refusal('invalid name of a variable: use up to 255 letters, digits, _, . and -')
  const local = LOCAL_NAMES.find((name) => edit.values.has(name))
  if (local !== undefined)
    throw refusal(`${local} cannot be stored: leave it out, and name the Compose files with -f`)
  for (const [name, value] of edit.values)
    if (value.includes('\0')) throw refusal(`variable ${name} has a NUL character: use a secret`)
  const own = new Set(before.filter((each) => each.file === file).map(({ name }) => name))
  const [sender, present] = [listLimited(getSender(view, context)), readWriters(view, revisions)]
  // Removing a variable again makes the sender the author of its absence.
  const missing = edit.remove.find(
    (name) => !own.has(name) && !present.get(keyOf({ file, name }))?.length,
  )
  if (missing !== undefined)
    throw refusal(
      `stack ${stack} has no variable ${missing} in ${file}: see "tsswarm stack env ls ${stack}"`,
    )
  const gone = edit.replaces ? own : new Set([...edit.remove, ...edit.values.keys()])
  const variables = [
    ...before.filter((each) => each.file !== file || !gone.has(each.name)),
    ...[...edit.values].map(([name, value]) => ({ file, name, value })),
  ].sort((left, right) => (keyOf(left) < keyOf(right) ? -1 : 1))
  const bytes = variables.reduce((sum, v) => sum + Buffer.byteLength(v.file + v.name + v.value), 0)
  if (variables.length > VARIABLES_MAX || bytes > BYTES_MAX)
    throw refusal(
      `a stack stores at most ${VARIABLES_MAX} variables with ${BYTES_MAX / 1024} KiB together: put large values into secrets`,
    )
  const values = toValues(before)
  const writers = new Map(present)
  // An absent variable can choose a default such as `${DATA:-/etc}`, so its absence has an author.
  for (const name of [...gone, ...edit.remove])
    if (!edit.values.has(name)) writers.set(keyOf({ file, name }), sender)
  if (edit.replaces && sender.length === 0)
    for (const key of present.keys())
      if (!values.has(key) && (key === OTHER_KEYS || fileOf(key) === file)) writers.delete(key)
  for (const [name, value] of edit.values) {
    const key = keyOf({ file, name })
    // A token that repeats an administrator's value has chosen nothing.
    if (values.get(key) !== value || present.get(key)?.length) writers.set(key, sender)
  }
  return withRevision(view, settings, { variables, writers, reasons: [] }, context)
}

export function withEnvRollback(
  view: View,
  settings: StackSettings,
  { revision }: EnvRollback,
  context: HandlerContext,
): StackSettings {
  const { stack, revisions } = settings
  const wanted = revision === 0 ? revisions[1] : revisions.find(({ number }) => number === revision)
  if (wanted === undefined)
    throw refusal(
      `the variables of stack ${stack} have no ${revision === 0 ? 'previous revision' : `revision ${revision}`}: they have ${revisions.map(({ number }) => number).join(', ') || 'none'}`,
      'not-found',
    )
  const reasons = [`rollback to ${wanted.number}`]
  const { variables } = wanted
  const former = readWriters(view, revisions.slice(revisions.indexOf(wanted)))
  const [sender, values] = [
    listLimited(getSender(view, context)),
    toValues(revisions[0]?.variables ?? []),
  ]
  const writers = new Map(readWriters(view, revisions))
  // One caller has chosen the value, and another may have chosen that it comes back.
  const restored = toValues(variables)
  for (const key of new Set([...values.keys(), ...restored.keys()]))
    if (values.get(key) !== restored.get(key))
      writers.set(key, [...(former.get(key) ?? []), ...sender])
  return withRevision(view, settings, { variables, writers, reasons }, context)
}

/** Removes all revisions. If a token does that to a stack in use, one without variables names it. */
export function withoutVariables(
  view: View,
  settings: StackSettings,
  context: HandlerContext,
): StackSettings {
  const { stack, revisions } = settings
  const sender = listLimited(getSender(view, context))
  const isInUse = listStackServices(view, stack).length > 0 || findBranch(view, stack) !== undefined
  if (sender.length === 0 || !isInUse) return { ...settings, revisions: [], deployedRevision: 0 }
  const writers = new Map(readWriters(view, revisions))
  for (const variable of revisions[0]?.variables ?? []) writers.set(keyOf(variable), sender)
  const emptied = withRevision(view, settings, { variables: [], writers, reasons: [] }, context)
  return { ...settings, revisions: emptied.revisions.slice(0, 1), deployedRevision: 0 }
}

/** Throws if a deployment was made with other variables than those that the stack has. */
export function checkEnvRevision(
  { stack, revisions }: StackSettings,
  used: number | undefined,
): void {
  const [newest] = revisions
  if (used === undefined || used === newest?.number) return
  // Only a revision that is still stored tells whose rights apply to its variables.
  const isKnown = used === 0 || revisions.some(({ number }) => number === used)
  if (isKnown && !newest?.variables.length) return
  throw refusal(
    used === 0
      ? `stack ${stack} has stored variables, and this deployment was made without them: deploy again, with a token that has stack:read and --stack ${stack}`
      : `the variables of stack ${stack} have changed during the deployment: deploy again`,
    'failed-precondition',
  )
}

type Content = {
  readonly variables: readonly StoredVariable[]
  readonly writers: Writers
  readonly reasons: readonly string[]
}

function withRevision(
  view: View,
  settings: StackSettings,
  { variables, writers: byKey, reasons }: Content,
  { wallMs, author = ADMIN.name }: HandlerContext,
): StackSettings {
  const { number = 0, variables: before = [] } = settings.revisions[0] ?? {}
  const present = readWriters(view, settings.revisions)
  const confirmed = [...new Set([...variables.map(keyOf), ...present.keys()])].filter(
    (key) => !isEqual(present.get(key) ?? [], byKey.get(key) ?? []),
  )
  if (isEqual(before, variables) && confirmed.length === 0) return settings
  const changes = limitChanges([...reasons, ...describeChanges(before, variables, confirmed)])
  const writers = toEnvWriters(variables, byKey)
  const newest = { number: number + 1, createdMs: wallMs, author, changes, variables, writers }
  return { ...settings, revisions: [newest, ...settings.revisions].slice(0, REVISIONS_MAX) }
}

function describeChanges(
  before: readonly StoredVariable[],
  after: readonly StoredVariable[],
  confirmed: readonly string[],
): readonly string[] {
  const [was, is] = [toValues(before), toValues(after)]
  return Object.entries({
    added: [...is.keys()].filter((key) => !was.has(key)),
    changed: [...is.keys()].filter((key) => was.has(key) && was.get(key) !== is.get(key)),
    confirmed: confirmed.filter((key) => was.get(key) === is.get(key)),
    removed: [...was.keys()].filter((key) => !is.has(key)),
  }).flatMap(([verb, keys]) => (keys.length === 0 ? [] : [`${verb} ${keys.join(' ')}`]))
}
