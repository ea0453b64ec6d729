/**
 * Checks that every API object's history is linearizable (rule S10). Each client write stores a
 * unique Docker label in the object. The object is modelled as a register that holds this label.
 * - A create requires an empty register.
 * - An update or removal requires that the register holds what the client last saw.
 * - A list reads all registers of one object type.
 * - A service with automatic rollbacks can return to an earlier label without a request.
 * - A service keeps its previous label if the replaced spec did not work. Clients cannot know that,
 *   so `updates.ts` checks the choice.
 */
import { type Call, creationOf, type History, type Register } from './history.ts'
import { judge, type Operation } from './linearizable.ts'

/** The maximum number of requests to show when reporting a non-linearizable history. */
const SHOWN = 12

/**
 * An object's state in the linearizability check: two write ids, separated by a space. The first
 * identifies the write that stored the current spec. The second identifies the write whose spec a
 * rollback would restore.
 */
type State = string

/** Checks the recorded requests for each object, and returns a description of each problem. */
export function* checkHistory(history: History): Iterable<string> {
  for (const register of history.registers.values()) {
    const verdict = judge(operationsOf(register, history), ' ')
    if (verdict.kind === 'undecided')
      yield `S10: the history of ${nameOf(register)} has too many orders to be judged`
    if (verdict.kind !== 'violated') continue
    yield `S10: ${nameOf(register)} is not linearizable: ${describe(register, verdict.at)}`
  }
}

function operationsOf(register: Register, history: History): readonly Operation<State>[] {
  return register.calls.map((call) => ({
    invokedAt: call.invokedAt,
    answeredAt: call.answeredAt,
    isReadOnly: call.answer.kind !== 'done' && call.answer.kind !== 'unknown',
    next: (state) =>
      changedByCluster(state, history).flatMap((before) => nextOf(register, call, before)),
  }))
}

/**
 * Returns all states that an object in `state` can reach without a client request, for example
 * through an automatic rollback. The result includes `state` itself.
 */
function changedByCluster(
  state: State,
  { rollsBack, restored, movedOn }: History,
): readonly State[] {
  const states = new Set([state])
  for (const each of states) {
    const [label = '', previous = ''] = each.split(' ')
    if (previous !== '' && rollsBack.has(label)) states.add(`${previous} `)
    if (rollsBack.has(label))
      for (const earlier of restored.get(label) ?? []) states.add(`${earlier} `)
    if (movedOn.has(label)) states.add(`${label} ${label}`)
  }
  return [...states]
}

function nextOf(register: Register, { request, answer }: Call, state: State): readonly State[] {
  const [label = '', previous = ''] = state.split(' ')
  const isDone = answer.kind === 'done' || answer.kind === 'unknown'
  switch (request.kind) {
    case 'create':
      if (isDone) return label === '' ? [`${request.label} `] : []
      return answer.kind === 'exists' && label === '' ? [] : [state]
    case 'update': {
      const formers = register.kind === 'service' && previous !== '' ? [label, previous] : [label]
      if (isDone)
        return label === request.from ? formers.map((each) => `${request.to} ${each}`) : []
      return isRefusalPossible(register, { request, answer }, label) ? [state] : []
    }
    case 'rollback':
      if (!isDone) return [state]
      return label === request.from && previous !== ''
        ? [`${previous} ${label}`, `${previous} ${previous}`]
        : []
    case 'remove':
      // A removal must hit the object that the client meant, not a later object with the same name.
      // Each object gets a unique label at creation, so compare that label. Nodes have no such
      // label and are compared by id.
      if (isDone) return isSame(register, label, request.creation) ? [' '] : []
      return answer.kind === 'missing' && isThere(register, request, label) ? [] : [state]
    case 'read':
      return answer.kind === 'value' && answer.label === label ? [state] : []
    case 'restore':
      return [`${request.label} ${request.previous}`]
    default:
      return request satisfies never
  }
}

/**
 * Whether the target of an update or removal still exists. A superseded version of a secret or
 * config counts as gone.
 */
function isThere(
  { kind }: Register,
  { creation, from }: { readonly creation: string; readonly from?: string },
  label: string,
): boolean {
  if (label === '' || creationOf(label) !== creation) return false
  return (kind !== 'secret' && kind !== 'config') || from === undefined || from === label
}

function isSame({ kind }: Register, label: string, creation: string): boolean {
  return kind === 'node' || creationOf(label) === creation
}

/**
 * Whether the error in `answer` is plausible, given the object's latest client write (identified by
 * `label`). For services and nodes, a version conflict is always plausible, because the cluster
 * also updates them on its own.
 */
function isRefusalPossible(
  register: Register,
  { request, answer }: Pick<Call, 'request' | 'answer'>,
  label: string,
): boolean {
  const { kind } = register
  if (request.kind !== 'update') return true
  if (answer.kind === 'missing' && kind !== 'node')
    return !isThere(register, { creation: creationOf(request.from), from: request.from }, label)
  if (answer.kind === 'changed' && (kind === 'secret' || kind === 'config'))
    return label !== request.from
  return true
}

function nameOf({ kind, name }: Register): string {
  return `${kind} ${name}`
}

/**
 * Formats the request whose answer violates linearizability, together with the requests before it.
 */
function describe({ calls }: Register, at: number): string {
  const culprit = calls[at]
  const shown = calls
    .filter(({ invokedAt }) => invokedAt <= (culprit?.answeredAt ?? 0))
    .slice(-SHOWN)
  return shown.map(formatCall).join('; ')
}

function formatCall({ request, answer, invokedAt, answeredAt }: Call): string {
  const { kind, ...rest } = request
  const what = [kind, ...Object.values(rest)].join(' ')
  const came = answer.kind === 'value' ? `'${answer.label}'` : answer.kind
  return `${invokedAt}-${answeredAt ?? '?'} ${what} = ${came}`
}
