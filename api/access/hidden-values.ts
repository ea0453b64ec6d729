/**
 * Hides the values of variables, and password hashes, from callers who may only look. The server
 * passes each of their JSON replies through this file, so routes compute with the real values and
 * need no checks. It works on the text, because the texts of large lists are cached.
 *
 * A value that a stack stores is also hidden where a Compose file has filled it in. `body.ts`
 * refuses a request that has the placeholder, so that no client can store it.
 */
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { isRouteLabel } from '../../lib/docker/route-labels.ts'
import { isObject, type Json } from '../../lib/json/json.ts'
import { type ApiCaller, maySeeValues } from '../../manager/model/access/access.ts'
import { listStoredValues, readSettings } from '../../manager/model/stack-settings/settings.ts'
import type { View } from '../../manager/store/view.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { newValueHider } from '../../rules/stack/stored-env.ts'

/** No encoder of JSON escapes any of these characters. */
export const HIDDEN = '[hidden-by-tsswarm]'

const STRING = String.raw`"[^"\\]*(?:\\.[^"\\]*)*"`
const KEYS = 'Env|Args|Command|Cmd|Entrypoint|Test|Options|Labels|Data|CreatedBy'
/** Matches a field whose value is a text, or a list or map of texts. */
const FIELD = new RegExp(String.raw`"(${KEYS})":(${STRING}|[[{](?:${STRING}[:,]?)*[\]}])`, 'g')
const STACK = new RegExp(`"${RegExp.escape(STACK_LABEL)}":"([^"]*)"`, 'g')
/** An exported Compose file doubles each `$`. */
const HASH = /\${1,2}(?:2[abxy]|[156]|apr1)\$[./\w$=]{22,}|\{SHA\}[\w+/=]{28}/g
const BUILD_VARIABLE = /\b(?:ENV|ARG) |\|\d{1,4} /
const OWN_LABEL = /^(?:com\.docker|tsswarm)\./
/** The placeholder in base64, at each of the three offsets that it can have in a file. */
const ENCODED = [0, 1, 2].map((offset) => btoa(HIDDEN.slice(offset, offset + 15)))
const HIDERS_MAX = 16

type Hide = (text: string) => string

const hiders = new Map<string, Hide>()

/** Returns a JSON text without values. `view` is the whole state, which only a manager has. */
export function hideValues(text: string, view: View | undefined): string {
  const hide = view && findHider(view, listNamedStacks(text))
  // The tasks of a service repeat its fields.
  const known = new Map<string, string>()
  return text.replace(HASH, HIDDEN).replace(FIELD, (field, key: string, value: string) =>
    known.getOrInsertComputed(field, () => {
      const hideText = chooseHide(key, value, hide)
      return hideText ? `"${key}":${JSON.stringify(mapTexts(JSON.parse(value), hideText))}` : field
    }),
  )
}

/** Returns the stacks that the labels in a JSON text name. */
export function listNamedStacks(text: string): readonly string[] {
  return [...new Set(Array.from(text.matchAll(STACK), ([, name = '']) => name))]
}

function chooseHide(
  key: string,
  value: string,
  hide: Hide | undefined,
): ((text: string, name: string) => string) | undefined {
  if (key === 'Env') return value.startsWith('{') ? () => HIDDEN : hideVariable
  if (key === 'CreatedBy') return BUILD_VARIABLE.test(value) ? hideVariable : undefined
  if (hide === undefined) return undefined
  if (key === 'Data') return (text) => hideInFile(text, hide)
  // Clients read the other labels of Docker and tsswarm, which hold names and numbers.
  return (text, name) => (OWN_LABEL.test(name) && !isRouteLabel(name) ? text : hide(text))
}

function mapTexts(json: Json, change: (text: string, name: string) => string): Json {
  if (Array.isArray(json)) return json.map((text) => change(String(text), ''))
  if (!isObject(json)) return change(String(json), '')
  return Object.fromEntries(
    Object.entries(json).map(([name, text]) => [name, change(String(text), name)]),
  )
}

function hideVariable(variable: string): string {
  return variable.replace(/=.*/s, `=${HIDDEN}`)
}

function hideInFile(base64: string, hide: Hide): string {
  const text = Buffer.from(base64, 'base64').toString()
  const shown = hide(text)
  return shown === text ? base64 : Buffer.from(shown).toString('base64')
}

/** Returns the function that hides the stored values of these stacks, if they have any. */
function findHider(view: View, stacks: readonly string[]): Hide | undefined {
  const stored = stacks
    .map((name) => readSettings(view, name))
    .filter((each) => each.revisions[0] ?? each.formerValues[0])
  if (stored.length === 0) return undefined
  if (hiders.size > HIDERS_MAX) hiders.clear()
  const key = stored.map(({ id, meta }) => `${id} ${meta?.version} ${meta?.updatedMs}`).join()
  return hiders.getOrInsertComputed(key, () => {
    const hide = newValueHider(stored.flatMap(({ stack }) => listStoredValues(view, stack)))
    return (text) => {
      const shown = hide(text)
      return shown === text ? text : shown.replaceAll('…', HIDDEN)
    }
  })
}

/** Hides the values in a stream. The events and the overview send whole lines in each piece. */
export async function* hideInStream(
  pieces: AsyncIterable<Uint8Array>,
  hide: (text: string) => Promise<string>,
): AsyncGenerator<Uint8Array> {
  for await (const piece of pieces) {
    const text = new TextDecoder().decode(piece)
    const shown = await hide(text)
    yield shown === text ? piece : Buffer.from(shown)
  }
}

/** Returns a task from which the details of the caller's log lines can be computed. */
export function showTask(caller: ApiCaller, task: Task): Task {
  const { spec } = task
  if (maySeeValues(caller) || spec?.container === undefined) return task
  const container = { ...spec.container, env: spec.container.env.map(hideVariable) }
  return { ...task, spec: { ...spec, container } }
}

/** Returns whether a request has the placeholder, also in the data of a config or secret. */
export function hasPlaceholder(text: string): boolean {
  return [HIDDEN, ...ENCODED].some((each) => text.includes(each))
}
